"""Find the inputs in an expression's text: other items, files, the clock.

kl scans each item when it reads the configuration. The inputs decide whether `-changed` may skip a
block (files/fingerprints.py), and what a scoped plan needs in its reduced copy of the
configuration. A missed input can hide a change, whereas a false one costs planning time, so the
regular expressions prefer to match too much.
"""

import re
from collections.abc import Iterator
from typing import Final

from pyengine.client.configuration.syntax.items import Reference
from pyengine.hcl import module_directory
from pyengine.hcl.quoting import interpolations

# The suffixes of configuration files, such as ".tf" and ".tf.json".
CONFIGURATION: Final = module_directory.CONFIGURATION
LOADED_BY_NAME: Final = (*CONFIGURATION, ".tfvars", ".tfvars.json")
# An unknown path is not taken to mean one of these.
NO_DATA: Final = (*LOADED_BY_NAME, ".md")
# A path pattern is a path with two placeholders. ANY stands for computed text, and MODULE for
# `path.module`. So "${path.module}/${var.name}.json" has the pattern f"{MODULE}/{ANY}.json".
ANY: Final = "\0"
MODULE: Final = "\1"

FILE_CALL: Final = re.compile(rb"\b(file(?:exists|set|md5|base64\w*|sha\d+)?|templatefile)\s*\(\s*")
# Functions whose result may differ for the same arguments. `templatestring` counts because its
# template may call `file`.
IMPURE_CALL: Final = re.compile(
    rb"\b(timestamp|plantimestamp|uuid|bcrypt|templatestring|provider\s*::[\w\s:-]+?)\s*\("
)
# The call of a function in a namespace that kl does not know, such as `symbols::lib::f()`.
UNKNOWN_CALL: Final = re.compile(
    rb"(?<![\w:-])(?!(?:core|provider)\s*::)([\w-]++(?:\s*::\s*[\w-]++)+)\s*\("
)
# Expressions whose result depends on where the checkout or the home directory is.
LOCATION: Final = re.compile(rb"\b(?:abspath|pathexpand)\s*\(|\bpath\s*\.\s*cwd\b")
# A quick test with which blocks.py skips the three searches above, and its own search for
# preconditions and postconditions. It must match whenever one of those would.
NOTABLE: Final = re.compile(rb"file|path|time|uuid|bcrypt|template|::|condition")
# A quoted template whose interpolations have no braces, or a path variable.
PATH: Final = rb'"(?:[^"\\$%\n]|\$\{[^{}]*\})*"|path\.(?:module|root)\b'

# Where an address may begin, whatever the syntax around it.
DOTTED: Final = re.compile(rb"(?<![\w\x80-\xff.])(?=[A-Za-z_\x80-\xff][\w\x80-\xff-]{0,200}+\s*\.)")
# Names of arguments through which a provider finds files.
PATH_NAME: Final = re.compile(
    r"(?:^|_)(?:dir|directory|folder|path|context|chart|source|file|filename)s?$"
)

_NAME: Final = rb"[\w\x80-\xff-]+"
_STEP: Final = rb"""(?:\s*(
    \.\s*(?:%s|\*) | \[(?:[^]["<]|"[^"$%%\\]*"|\[[^]["<]*\])*\]
))?""" % (_NAME,)
_REFERENCE: Final = re.compile(
    rb"(?:(data|ephemeral|action|resource)\s*\.\s*)?(%s)\s*\.\s*(%s)%s%s"
    % (_NAME, _NAME, _STEP, _STEP),
    re.VERBOSE,
)
# Names that mean something only where they stand.
_BOUND: Final = frozenset({b"each", b"count", b"self", b"path", b"terraform", b"tofu"})
_PATH_ARGUMENT: Final = re.compile(rb"(?:(%s)|[\w.-]+)\s*[,)]\s*" % PATH)
# The name of an argument, or a string. The lookahead tries every quote as an opening one, so a
# stray quote cannot hide the strings after it.
_NAME_OR_STRING: Final = re.compile(
    rb'(?<![\w-])([\w-]++)"?\s*([=:])'
    rb'|(?=("(?:[^"\\$\n]|\$(?!\{)|\$\{\s*path\.\w+\s*\}){1,1024}+"|path\.(?:module|root)\b(?!\s*\})))'
)
_GLOB: Final = re.compile(r"\*+/?|\?|\[.*\]|\{.*\}")
_PROVIDER_FUNCTION: Final = re.compile(rb"provider\s*::\s*([\w-]+)\s*::(?:\s*([\w-]+)\s*::)?")


def reference_at(text: bytes, start: int) -> Reference | None:
    """Return the reference that begins at `start`."""
    match = _REFERENCE.match(text, start)
    if match is None:
        return None
    mode, kind, name, first, second = match.groups()
    if not mode and kind in _BOUND:
        return None
    names = (kind, name) if mode in (None, b"resource") else (mode, kind, name)
    return Reference(b".".join(names).decode(errors="replace"), _step(first), _step(second))


def _step(text: bytes | None) -> str:
    """Return an attribute access or an index in the form that `Reference` describes."""
    if not text:
        return ""
    inner = text[1:].removesuffix(b"]").strip()
    if inner == b"*":
        return "*"
    if inner.isdigit() or (text[:1] == b"[" and re.fullmatch(rb'"[^"]*"', inner)):
        return "[0]"
    return "[]" if text[:1] == b"[" else inner.decode(errors="replace")


def is_file_function(name: str) -> bool:
    """Return whether a function takes a path as its first argument."""
    return FILE_CALL.fullmatch(f"{name}(".encode()) is not None


def file_calls(text: bytes) -> Iterator[tuple[str, str]]:
    """Yield each call of a file function with the pattern of its path."""
    for call in FILE_CALL.finditer(text):
        first = _PATH_ARGUMENT.match(text, call.end())
        pattern = path_pattern(first[1]) if first and first[1] else ANY
        if call[1] == b"fileset":
            second = first and _PATH_ARGUMENT.match(text, first.end())
            glob = path_pattern(second[1]) if second and second[1] else ANY
            pattern += "/" + _GLOB.sub(ANY, glob)
        yield call[1].decode(), pattern


def path_pattern(expression: bytes) -> str:
    """Return the text of a `PATH`, with `MODULE` and `ANY` in place of its interpolations."""
    text = expression.decode(errors="replace")
    text = text[1:-1] if text.startswith('"') else f"${{{text}}}"
    known = {"path.module": MODULE, "path.root": "."}
    return re.sub(r"\$\{\s*([^{}]*?)\s*\}", lambda match: known.get(match[1], ANY), text)


def literal_paths(text: bytes, name: str) -> tuple[str, ...]:
    """Return the patterns of the constant strings in the text of the item called `name`.

    Any string may name a file that a provider reads; values/named_files.py checks which ones do. A
    pattern that may mean the content of a directory ends with a slash. That needs a sign that the
    string is a path: it starts with ./, ../ or path.module, or its argument's name matches
    `PATH_NAME`.
    """
    found: dict[str, None] = {}
    # The latest name before each sign. Both count, since a colon may belong to a conditional.
    names = {b"=": name, b":": ""}
    for argument, sign, string in _NAME_OR_STRING.findall(text):
        if argument:
            names |= {b":": "", sign: argument.decode()}
            continue
        pattern = (
            path_pattern(string) if b"path." in string else string[1:-1].decode(errors="replace")
        )
        if ANY not in pattern:
            # A local value such as "${path.module}/../.." is only the start of other paths.
            is_below = pattern.startswith((MODULE, "./", "../")) and pattern.strip(f"./{MODULE}")
            is_directory = is_below or any(map(PATH_NAME.search, names.values()))
            found[pattern.rstrip("/") + "/" if is_directory else pattern] = None
    return tuple(found)


def may_name_configuration(pattern: str) -> bool:
    """Return whether a computed path can end as the name of a configuration file does.

    "${var.name}.json" can be main.tf.json, of which a scoped plan would read the reduced copy.
    """
    tail = pattern.rpartition(ANY)[2]
    return ANY in pattern and any(ending.endswith(tail) for ending in CONFIGURATION)


def template_code(text: bytes) -> bytes:
    """Return the interpolations and directives of a template."""
    template = text.decode(errors="replace")
    return "\n".join(template[start:end] for start, end in interpolations(template)).encode()


def is_template(text: str) -> bool:
    """Return whether a string has an interpolation or a directive."""
    return "${" in text or "%{" in text


def called_name(call: re.Match[bytes]) -> str:
    """Return the function of an `UNKNOWN_CALL`."""
    return b"".join(call[1].split()).decode()


def provider_functions(text: bytes) -> list[str]:
    """Return the provider configurations whose functions are called."""
    found = _PROVIDER_FUNCTION.findall(text)
    return [b".".join(filter(None, names)).decode() for names in found]


def provider_name(text: str) -> str:
    """Return name and alias of a provider reference, without OpenTofu's key: null.by["eu"]."""
    found = re.match(r'[\s"${]*([\w-]+)(?:\s*\.\s*([\w-]+))?', text)
    return ".".join(filter(None, found.groups())) if found else text

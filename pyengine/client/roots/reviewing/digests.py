"""Hash the inputs of a root module for a review file.

The inputs are its configuration, local modules, variable files and [[root]] table. Downloaded
modules exist only after `init`, so they have separate digests (`module_digests`, and releases.py).

A job often writes a variable file itself, so not every assignment in one is hashed:

- Ephemeral variables and those in `unbound_attributes` may differ between plan and apply, and
  undeclared ones have no effect.
- Of a secret, only its name counts, and how many of its values are not empty. bound_inputs.py
  compares its value, so that -bind-secrets=false can free it.

Any other value may be a secret as well, and a plain digest would confirm a guess of it. So a review
has only HMACs, with a key from the server (sql/functions/reviews/review_keys.sql).
"""

import hashlib
import hmac
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from typing import Final

import msgspec
from msgspec import Struct

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.unknown_files import library_files
from pyengine.client.configuration.graph.bodies import Body, body_in
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.directory import ModuleDirectory
from pyengine.client.configuration.values.evaluation import Value
from pyengine.client.configuration.values.named_files import content_digest
from pyengine.client.configuration.values.variables import expression_in_file
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.skipping.files import VariableFiles, files_digest, short_digests
from pyengine.facts.secret_names import PASSWORD, secrecy

_WORD: Final = re.compile(rb"[A-Za-z_]\w*")


class RootDigest(Struct, frozen=True):
    """The digests of a root's inputs."""

    # The digest of all inputs, which decides whether the root differs from the reviewed one.
    whole: str
    # A short digest of each file, only to name the files that differ.
    files: dict[str, str]
    # And one of each variable in those files, to name the entry that frees it.
    assignments: dict[str, str] = {}
    # Identifies the key of these digests, to tell another key from edited files.
    key_id: str = ""
    # The entries of unbound_attributes under which they were made.
    unbound: Sequence[str] = ()


# For a root whose files or key cannot be read. Its plan fails.
NO_DIGEST: Final = RootDigest("", {})


def root_digest(
    root: DiscoveredRoot, checkout: Checkout | None, key: bytes | None, unbound: Sequence[str] = ()
) -> RootDigest:
    """Return the digests of a root's files. `unbound` has the entries of unbound_attributes."""
    if checkout is None or key is None:
        return NO_DIGEST
    variable_files, assigned = _hash_assignments(checkout, unbound)
    variables = [flag for flag in root.flags if flag.startswith("-var=")]
    after = [os.path.relpath(path, root.directory) for path in root.after]
    table = b"\0".join(map(os.fsencode, [*variables, "", *after]))
    whole = hashlib.sha256(files_digest(checkout, variable_files) + table).hexdigest()

    # With its name in the HMAC, a file or a variable does not reveal that it equals another.
    files = short_digests(checkout, variable_files)
    return RootDigest(
        keyed_hash(key, "root", whole),
        files={name: keyed_hash(key, "file", name, files[name])[:8] for name in files},
        assignments={name: keyed_hash(key, name, repr(assigned[name]))[:8] for name in assigned},
        key_id=keyed_hash(key, "key")[:8],
        unbound=unbound,
    )


def module_digests(configuration: Configuration, key: bytes) -> dict[str, str]:
    """Return a digest of the configuration files of each installed module, by its address.

    Local modules count, too, because a variable may select the source of a call. So do the
    libraries of unknown blocks, wherever the binary has found them.
    """
    digests = {}
    for module in filter(None, called_modules(configuration)):
        address = show(Node(module))
        files = [f"{file.digest.hex()} {file.name}" for file in configuration.module(module).files]
        digests[address] = keyed_hash(key, "module", address, *files)[:32]
    for library in configuration.libraries():
        address = show(Node(library.key))
        paths = library_files(configuration, configuration.directory / library.dir)
        files = [f"{(content_digest(path) or b'').hex()} {path.name}" for path in paths]
        digests[address] = keyed_hash(key, "module", address, *files)[:32]
    return digests


def keyed_hash(key: bytes, *parts: str) -> str:
    """Return the HMAC of some strings."""
    return hmac.digest(key, msgspec.msgpack.encode(parts), "sha256").hex()


def called_modules(configuration: Configuration) -> list[str]:
    """Return the modules that a plan may use, including the root module."""
    if not configuration.unreadable:
        return configuration.modules
    # A file that kl cannot parse may call any module that is installed.
    installed = configuration.installed.values()
    return [module.key for module in installed if (configuration.directory / module.dir).is_dir()]


def _hash_assignments(
    checkout: Checkout, unbound: Sequence[str]
) -> tuple[VariableFiles, dict[str, bytes | int]]:
    """Hash each variable file that sets a bound variable. Also return those last assignments."""
    variables = checkout.variables
    passwords = set()
    if variables.assignments:
        passwords = password_variables(checkout.module(""), variables.texts)
    files = []
    assigned: dict[str, bytes | int] = {}
    for label, digest in variables.file_digests:
        if digest not in variables.assignments:  # kl cannot parse it
            files.append((label, digest))
            continue

        bound = [
            (f"var.{name}", _without_secret(checkout, name, text, passwords))
            for name, text in sorted(variables.assignments[digest])
            if _is_lasting(checkout, name) and f"var.{name}" not in unbound
        ]
        assigned.update(bound)
        if bound or not variables.assignments[digest]:
            files.append((label, hashlib.sha256(msgspec.msgpack.encode(bound)).digest()))
    return files, assigned


def _is_lasting(checkout: Checkout, name: str) -> bool:
    """Return whether a variable is declared, and not ephemeral."""
    if checkout.unreadable:  # that file may declare or override the variable
        return True
    variable = Node("", f"var.{name}")
    return variable in checkout and checkout.fact(variable, "ephemeral") != "true"


def password_variables(root: ModuleDirectory, given: Iterable[str]) -> set[str]:
    """Return the `given` variables that are named like a password, and all that are used as one.

    Many configurations do not mark those, because the provider marks their argument.
    """
    names = {name for name in given if secrecy(name) >= PASSWORD}
    for file in root.files:
        source = root.sources[file.name]
        for item in file.items():
            has_variable = any(needed.key.startswith("var.") for needed in item.needs)
            # Parsing every block of a large root module would take seconds.
            if has_variable and any(map(_is_password, _WORD.findall(source, item.start, item.end))):
                names.update(_passed_as_password(item.key, body_in(root, item.key)))
    return names


@cache
def _is_password(word: bytes) -> bool:
    return secrecy(word.decode()) >= PASSWORD


def _passed_as_password(key: str, body: Body) -> Iterator[str]:
    """Yield the variables that are the whole value of a member which is named like a password."""
    own_name = key.rstrip(")").replace("(", ".").rpartition(".")[2]
    for term in terms.walk(body.whole):
        for name, member in term.fields.items() if isinstance(term, terms.Object) else ():
            match member:
                case terms.Step(terms.Name("var"), terms.Literal(str(variable))):
                    if secrecy(own_name if name == "value" else name) >= PASSWORD:
                        yield variable


def _without_secret(checkout: Checkout, name: str, text: bytes, passwords: set[str]) -> bytes | int:
    """Return the text of an assignment, or the number that stands for it if it is a secret."""
    variable = Node("", f"var.{name}")
    is_sensitive = variable in checkout and checkout.fact(variable, "sensitive") == "true"
    if not (is_sensitive or name in passwords):
        return text
    value = terms.constant(terms.parse(expression_in_file(text.decode(errors="replace"))))
    return text if is_switch(value) and not is_sensitive else count_filled(value)


def is_switch(value: Value) -> bool:
    """Return whether a value is a Boolean, such as manage_master_user_password."""
    return value in (True, False, "true", "false")


def count_filled(value: Value) -> int:
    """Count the strings, numbers and Booleans in a value, except blank strings."""
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list):
        return sum(map(count_filled, value))
    is_empty = value is None or (isinstance(value, str) and not value.strip())
    return 0 if is_empty else 1

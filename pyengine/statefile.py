"""Split what Terraform wrote into objects: state documents, deltas and refreshed instances.

An object is kept as Terraform wrote it, without white space. Only the members that a move must
change are taken out. The digests are those of sql/functions/writing/digests.sql.
"""

import json
import re
import secrets
from collections.abc import Iterable
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec
from msgspec import Raw, Struct

from pyengine import sensitive_paths
from pyengine.errors import KilolockError

ABSENT: Final = Raw(b"")
_TOO_DEEP: Final = "the document is nested too deeply; 900 levels are supported"

_encode = msgspec.json.Encoder().encode
_members = msgspec.json.Decoder(dict[str, Raw]).decode
_raws = msgspec.json.Decoder(list[Raw]).decode
_resources = msgspec.json.Decoder(list[Raw] | None).decode
_outputs = msgspec.json.Decoder(dict[str, Raw] | None).decode

_KEY: Final = re.compile(r'\[(-?\d+|"(?:[^"\\]|\\.)*")\]')
_ESCAPES: Final = re.compile(
    rb"\\\\|\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|\\u([dD][89a-fA-F][0-9a-fA-F]{2})"
)
_CHARACTERS: Final = re.compile(
    r"\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\u[0-9a-fA-F]{4}|\\.|[$%]\{|.", re.DOTALL
)
# msgspec refuses half a surrogate pair. So this replaces its \u until the document is split.
_PLACEHOLDER: Final = b"@" + secrets.token_hex(12).encode()


class Instance(Struct, forbid_unknown_fields=True, omit_defaults=True):
    """An instance as Terraform and OpenTofu write it. Reading one with other members is slower."""

    index_key: Raw = ABSENT
    status: Raw = ABSENT
    deposed: Raw = ABSENT
    provider: Raw = ABSENT
    schema_version: Raw = ABSENT
    attributes: Raw = ABSENT
    attributes_flat: Raw = ABSENT
    sensitive_attributes: Raw = ABSENT
    identity_schema_version: Raw = ABSENT
    identity: Raw = ABSENT
    private: Raw = ABSENT
    dependencies: Raw = ABSENT
    depends_on: Raw = ABSENT
    create_before_destroy: Raw = ABSENT
    skip_destroy: Raw = ABSENT


class Block(Struct, forbid_unknown_fields=True):
    """The part of a resource that all its instances share."""

    mode: str
    type: str
    name: str
    module: str | None = None
    provider: str | None = None
    instances: list[Raw] | None = None


class Head(Struct):
    """The members of a document besides its objects. `rest` has those without a field here."""

    serial: int = 0
    lineage: str = ""
    terraform_version: str | None = None
    rest: bytes = b"{}"


class Document(Struct, frozen=True):
    """A state document. If its client encrypted it, there are no objects, only its bytes."""

    head: Head
    objects: "Objects | None" = None
    encrypted: bytes = b""


class Row(NamedTuple):
    """One object, in the order of the columns of kl_internal.staged_objects."""

    digest: str
    block: str
    dependencies: str | None
    address: str
    index_key: bytes
    deposed: str | None
    provider: str | None
    body: bytes


class Objects:
    """The objects of a document, a delta or a refresh, and what they share."""

    def __init__(self, *, has_placeholders: bool = False) -> None:
        self.rows: list[Row] = []
        # Each digest with mode, type, name, module, provider, extra members, configuration address.
        self.blocks: dict[str, tuple[str | None, ...]] = {}
        # The digests of dependencies with depends_on, and of addresses with their marks.
        self.lists: dict[tuple[bytes, bytes], str] = {}
        self.marks: dict[tuple[str, bytes], str] = {}
        self._has_placeholders = has_placeholders

    def add_resources(self, resources: Iterable[Raw]) -> None:
        """Add the instances of resources."""
        for resource in resources:
            block, extra = _read_block(resource)
            address = block_address(block)
            config_address = _KEY.sub("", address)
            digest = self._keep_block(block, extra, config_address)
            for text in block.instances or ():
                try:
                    one, body = _read_instance(text)
                except (msgspec.MsgspecError, KilolockError) as exc:
                    raise _invalid(f"{address}: {exc}", address=address) from exc
                if self._has_placeholders:
                    body = _restore(body)
                if len(marks := _restore(bytes(one.sensitive_attributes))) > 2:
                    self._keep_marks(config_address, marks)
                self._add(digest, address, one, body)

    def add_outputs(self, outputs: dict[str, Raw]) -> None:
        """Add outputs. They are objects as well, so they share history, conflicts and digests."""
        for name, output in outputs.items():
            block = Block("output", "", name)
            digest = self._keep_block(block, b"", block_address(block))
            if bytes(_members(output).get("sensitive", ABSENT)) == b"true":
                self._keep_marks(block_address(block), b"[[]]")  # all of it
            self._add(digest, block_address(block), Instance(), _restore(bytes(output)))

    def check_unique(self) -> None:
        """Refuse an object that is there twice: Terraform could not read the state."""
        seen = {(row.address, row.deposed) for row in self.rows}
        if len(seen) == len(self.rows):
            return
        for row in self.rows:
            if (row.address, row.deposed) not in seen:
                raise _invalid(f"{row.address} is in the document twice", address=row.address)
            seen.remove((row.address, row.deposed))

    def _keep_block(self, block: Block, extra: bytes, config_address: str) -> str:
        values = block.mode, block.type, block.name, block.module or None, block.provider
        if self._has_placeholders and any(
            _PLACEHOLDER.decode() in (value or "") for value in values
        ):
            raise _invalid("a name contains half of a surrogate pair")
        digest = _digest(*((value or "").encode() for value in values), extra)
        self.blocks[digest] = (*values, extra.decode() or None, config_address)
        return digest

    def _keep_marks(self, config_address: str, marks: bytes) -> None:
        if (config_address, marks) not in self.marks:
            self.marks[config_address, marks] = _digest(config_address.encode(), marks)

    def _keep_lists(self, one: Instance) -> str | None:
        lists = _restore(_present(one.dependencies)), _restore(_present(one.depends_on))
        if lists == (b"", b""):
            return None
        digest = self.lists.get(lists)
        if digest is None:
            digest = self.lists[lists] = _digest(*lists)
        return digest

    def _add(self, block: str, address: str, one: Instance, body: bytes) -> None:
        key = _restore(_present(one.index_key))
        if key:
            address += _print_key(key)
        deposed = _text_or_none(one.deposed)
        provider = _text_or_none(one.provider)
        lists = self._keep_lists(one)
        named = f"{address}\n{block}\n{deposed or ''}\n{provider or ''}\n{lists or ''}\n".encode()
        digest = sha256(named + body).hexdigest()[:32]
        self.rows.append(Row(digest, block, lists, address, key, deposed, provider, body))


def split(document: bytes) -> Document:
    """Split a state document. Raises `invalid_request` if Terraform could not read it back."""
    try:
        text = compact(document)
        top = _members(text)
    except RecursionError as exc:
        raise _invalid(_TOO_DEEP) from exc
    except (msgspec.DecodeError, UnicodeDecodeError) as exc:
        raise _invalid(_describe_bytes(document) or f"not a state document: {exc}") from exc
    try:
        if "encrypted_data" in top or "encryption_version" in top:
            return Document(_read_envelope(top, document), encrypted=document)
        if (version := bytes(top.pop("version", b"absent"))) != b"4":
            raise _invalid(_describe_version(version, top))
        objects = Objects(has_placeholders=_PLACEHOLDER in text)
        objects.add_resources(_resources(top.pop("resources", b"[]")) or ())
        objects.add_outputs(_outputs(top.pop("outputs", b"{}")) or {})
        objects.check_unique()
        return Document(_read_head(top), objects)
    except RecursionError as exc:
        raise _invalid(_TOO_DEEP) from exc
    except (msgspec.MsgspecError, UnicodeDecodeError) as exc:
        raise _invalid(f"not a state document: {exc}") from exc


def block_address(block: Block) -> str:
    """Return the address of a resource or an output, with the keys of its modules."""
    if block.mode == "output":
        return f"output.{block.name}"
    address = f"{'data.' if block.mode == 'data' else ''}{block.type}.{block.name}"
    if block.module:
        return f"{block.module}.{address}"
    # A resource type may be called "output".
    return f"resource.{address}" if address.startswith("output.") else address


def _read_head(top: dict[str, Raw]) -> Head:
    known = {
        name: top.pop(name) for name in ("serial", "lineage", "terraform_version") if name in top
    }
    head = msgspec.json.decode(
        _encode({k: v for k, v in known.items() if bytes(v) != b"null"}), type=Head
    )
    if not 0 <= head.serial < 1 << 64:
        raise _invalid(f"invalid serial: {head.serial}")
    if len(bytes(top.get("check_results", b""))) > 4:
        top["check_results"] = _sorted_checks(top["check_results"])
    if _PLACEHOLDER.decode() in f"{head.lineage}{head.terraform_version}":
        raise _invalid("the lineage or the Terraform version contains half of a surrogate pair")
    head.rest = _restore(_encode(dict(sorted(top.items()))))
    head.rest.decode()  # msgspec does not check texts that it only passes on
    return head


def _sorted_checks(results: Raw) -> Raw:
    """Sort check results, and the objects of each: Terraform writes them in random order."""
    texts: list[tuple[str, bytes]] = []
    for result in _raws(results):
        members = _members(result)
        if len(bytes(members.get("objects", b""))) > 4:
            members["objects"] = Raw(
                b"[%s]" % b",".join(sorted(map(bytes, _raws(members["objects"]))))
            )
        address = msgspec.json.decode(members.get("config_addr", b'""'))
        texts.append((str(address), _encode(members)))
    return Raw(b"[%s]" % b",".join(text for _, text in sorted(texts)))


def _read_envelope(top: dict[str, Raw], document: bytes) -> Head:
    """Read the members of an encrypted document that are not encrypted."""
    if not all(
        bytes(top.get(name, b""))[:1] == b'"' for name in ("encrypted_data", "encryption_version")
    ):
        raise _invalid(
            "the document looks encrypted, but encrypted_data or encryption_version is missing"
        )
    head = _read_head({name: top[name] for name in ("serial", "lineage") if name in top})
    head.rest = b'{"encrypted":"%s"}' % sha256(document).hexdigest().encode()
    return head


def _read_block(text: Raw) -> tuple[Block, bytes]:
    """Return a resource, and its members that have no field in Block."""
    extra = b""
    try:
        block = _block(text)
    except msgspec.ValidationError:
        members = _members(text)
        members.pop("each", None)  # Terraform ignores it
        known = {name: members.pop(name) for name in Block.__struct_fields__ if name in members}
        block, extra = _block(_encode(known)), _restore(_encode(members)) if members else b""
    if block.mode not in ("managed", "data"):
        raise _invalid(f"{block.type}.{block.name}: invalid mode {block.mode!r}")
    return block, extra


def _read_instance(text: Raw) -> tuple[Instance, bytes]:
    """Return an instance, and its text without the members that have columns."""
    others: dict[str, Raw] = {}
    try:
        one = _instance(text)
    except msgspec.ValidationError:
        others = _members(text)
        known = {name: others.pop(name) for name in Instance.__struct_fields__ if name in others}
        one = Instance(**known)
    if (paths := bytes(one.sensitive_attributes)) and not sensitive_paths.are_readable(paths):
        raise _invalid(
            "invalid path in sensitive_attributes; each step must be a get_attr with a name, or an"
            " index with a typed value"
        )
    if len(paths) > 4:
        # A set, which Terraform up to 1.11 writes in random order.
        one.sensitive_attributes = Raw(
            b"[%s]" % b",".join(sorted(map(bytes, _raws(one.sensitive_attributes))))
        )
    if bytes(one.identity_schema_version) == b"0" and not _present(one.identity):
        one.identity_schema_version = ABSENT  # newer releases write it always, older ones never
    if (deposed := _present(one.deposed)) and len(msgspec.json.decode(deposed, type=str)) != 8:
        raise _invalid(f"invalid deposed key {deposed.decode()}")
    if _present(one.status) not in (b"", b'""', b'"tainted"'):
        raise _invalid(f"invalid status {bytes(one.status).decode()}")
    kept = one.index_key, one.deposed, one.provider, one.dependencies, one.depends_on
    one.index_key = one.deposed = one.provider = one.dependencies = one.depends_on = ABSENT
    body = _encode(one)
    one.index_key, one.deposed, one.provider, one.dependencies, one.depends_on = kept
    if others:
        body = b"%s%s%s" % (body[:-1], b"," if len(body) > 2 else b"", _encode(others)[1:])
    return one, body if len(body) > 2 else b'{"schema_version":0}'


_instance = msgspec.json.Decoder(Instance).decode
_block = msgspec.json.Decoder(Block).decode


def _present(text: Raw) -> bytes:
    """Return the text of a member; nothing for null, which means the same as absent."""
    return b"" if bytes(text) == b"null" else bytes(text)


def _text_or_none(text: Raw) -> str | None:
    return msgspec.json.decode(text, type=str) or None if _present(text) else None


def _digest(*parts: bytes) -> str:
    """Return the same UUID as kl_internal.text_digest."""
    digest = sha256(b"\n".join(parts)).hexdigest()
    return f"{digest[:8]}-{digest[8:12]}-{digest[12:16]}-{digest[16:20]}-{digest[20:32]}"


def _print_key(key: bytes) -> str:
    """Print an instance key as Terraform does."""
    if key[:1] != b'"':
        if not key.lstrip(b"-").isdigit():
            raise _invalid(f"invalid index_key {key.decode()[:40]}")
        return f"[{key.decode()}]"
    text = key.decode()
    if text.isascii() and text.isprintable() and "\\" not in text and "{" not in text:
        return f"[{text}]"
    return '["' + "".join(map(_print_character, _CHARACTERS.findall(text[1:-1]))) + '"]'


def _print_character(text: str) -> str:
    if text in ("${", "%{"):
        return text[0] + text
    if text in (r"\b", r"\f", r"\/"):
        return {r"\b": r"\u0008", r"\f": r"\u000c", r"\/": "/"}[text]
    if text.startswith(r"\u") and (character := json.loads(f'"{text}"')).isprintable():
        return json.dumps(character, ensure_ascii=False)[1:-1]
    if len(text) == 1 and not text.isprintable():
        return f"\\u{ord(text):04x}" if ord(text) < 65536 else f"\\U{ord(text):08x}"
    return text


def compact(text: bytes) -> bytes:
    """Remove white space, and replace half surrogate pairs by placeholders."""
    try:
        return msgspec.json.format(text, indent=-1)
    except msgspec.DecodeError:
        replaced = _ESCAPES.sub(
            lambda found: _PLACEHOLDER + found[1] if found[1] else found[0], text
        )
        if replaced == text:
            raise
        return msgspec.json.format(replaced, indent=-1)


def _restore(text: bytes) -> bytes:
    """Put back the half surrogate pairs that `compact` replaced."""
    return text.replace(_PLACEHOLDER, rb"\u")


def _describe_version(version: bytes, top: dict[str, Raw]) -> str:
    advice = "not a state; use `terraform state pull`"
    if version == b"absent" and "format_version" in top:
        return f"this is the output of `terraform show -json`, {advice}"
    if version == b"3" and "backend" in top and "resources" not in top:
        return f"this is the backend record in .terraform, {advice}"
    return f"unsupported state format version {version.decode()[:20]}; Kilolock needs 4"


def _describe_bytes(document: bytes) -> str | None:
    if not document.strip():
        return "the document is empty"
    if document[:3] == b"\xef\xbb\xbf" or document[:2] in (b"\xff\xfe", b"\xfe\xff"):
        return "the document starts with a byte order mark; save it as UTF-8 without one"
    return None


def _invalid(message: str, **details: str) -> KilolockError:
    return KilolockError("invalid_request", message, details)

"""Split state documents, deltas and refreshed instances into objects.

An object is kept as Terraform wrote it, without white space. Only the fields that a move must
change are taken out. The digests are those of sql/functions/writing/digests.sql.
"""

from collections.abc import Iterable
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec
from msgspec import Raw, Struct

from pyengine.errors import KilolockError
from pyengine.statefile import sensitive_paths
from pyengine.statefile.forms import FormChecker, is_module
from pyengine.statefile.json_text import (
    PLACEHOLDER,
    encode,
    invalid,
    print_key,
    read_key,
    restore,
    split_array,
    split_object,
)
from pyengine.text.instance_keys import without_keys

ABSENT: Final = Raw(b"")


class Instance(Struct, forbid_unknown_fields=True, omit_defaults=True):
    """An instance as Terraform and OpenTofu write it. Reading one with other fields is slower."""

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


class ResourceBlock(Struct, forbid_unknown_fields=True):
    """The part of a resource that all its instances share."""

    mode: str
    type: str
    name: str
    module: str | None = None
    provider: str | None = None
    instances: list[Raw] | None = None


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
    """The objects of a document, a delta or a refresh, and their shared data."""

    def __init__(self, *, has_placeholders: bool = False, checks_forms: bool = True) -> None:
        self.rows: list[Row] = []
        # Each digest with mode, type, name, module, provider, extra fields, configuration address.
        self.blocks: dict[str, tuple[str | None, ...]] = {}
        # The digests of dependencies with depends_on, and of addresses with their marks.
        self.lists: dict[tuple[bytes, bytes], str] = {}
        self.marks: dict[tuple[str, bytes], str] = {}
        self._has_placeholders = has_placeholders
        self._checker = FormChecker() if checks_forms else None

    def add_resources(self, resources: Iterable[Raw]) -> None:
        """Add the instances of resources."""
        for resource in resources:
            block, extra = _read_block(resource)
            address = block_address(block)
            config_address = without_keys(address)
            digest = self._keep_block(block, extra, config_address)
            # A resource without instances is not stored, so its module does not matter.
            if self._checker and block.module and block.instances and not is_module(block.module):
                problem = f"invalid module {block.module!r}; use an address such as module.network"
                raise _invalid_object(address, problem)
            for text in block.instances or ():
                try:
                    one, body = _read_instance(text)
                    if self._checker:
                        self._checker.check_instance(
                            one.schema_version,
                            one.private,
                            one.attributes_flat,
                            one.create_before_destroy,
                        )
                    if self._has_placeholders:
                        body = restore(body)
                    if len(marks := restore(bytes(one.sensitive_attributes))) > 2:
                        self._keep_marks(config_address, marks)
                    self._add(digest, address, one, body)
                except (msgspec.MsgspecError, KilolockError) as exc:
                    raise _invalid_object(address + _printed_key(text), exc) from exc

    def add_outputs(self, outputs: dict[str, Raw]) -> None:
        """Add outputs. They are objects as well, so they share history, conflicts and digests."""
        for name, output in outputs.items():
            block = ResourceBlock("output", "", name)
            digest = self._keep_block(block, b"", block_address(block))
            try:
                fields = split_object(output)
            except msgspec.ValidationError as exc:
                raise _invalid_object(block_address(block), exc) from exc
            if bytes(fields.get("sensitive", ABSENT)) == b"true":
                self._keep_marks(block_address(block), b"[[]]")  # the whole value
            self._add(digest, block_address(block), Instance(), restore(bytes(output)))

    def check_unique(self) -> None:
        """Reject a duplicate object: Terraform could not read the state."""
        seen = {(row.address, row.deposed) for row in self.rows}
        if len(seen) == len(self.rows):
            return
        for row in self.rows:
            if (row.address, row.deposed) not in seen:
                raise invalid(f"{row.address} is in the document twice", address=row.address)
            seen.remove((row.address, row.deposed))

    def _keep_block(self, block: ResourceBlock, extra: bytes, config_address: str) -> str:
        values = block.mode, block.type, block.name, block.module or None, block.provider
        if self._has_placeholders and any(
            PLACEHOLDER.decode() in (value or "") for value in values
        ):
            raise invalid("a name contains half of a surrogate pair")
        digest = _digest(*((value or "").encode() for value in values), extra)
        self.blocks[digest] = (*values, extra.decode() or None, config_address)
        return digest

    def _keep_marks(self, config_address: str, marks: bytes) -> None:
        if (config_address, marks) not in self.marks:
            self.marks[config_address, marks] = _digest(config_address.encode(), marks)

    def _keep_lists(self, one: Instance) -> str | None:
        lists = restore(_present(one.dependencies)), restore(_present(one.depends_on))
        if lists == (b"", b""):
            return None
        digest = self.lists.get(lists)
        if digest is None:
            if self._checker and one.dependencies:
                self._checker.check_dependencies(one.dependencies)
            digest = self.lists[lists] = _digest(*lists)
        return digest

    def _add(self, block: str, address: str, one: Instance, body: bytes) -> None:
        key = restore(_present(one.index_key))
        if key:
            key = read_key(key)
            address += print_key(key)
        deposed = _text_or_none(one.deposed)
        provider = _text_or_none(one.provider)
        lists = self._keep_lists(one)
        named = f"{address}\n{block}\n{deposed or ''}\n{provider or ''}\n{lists or ''}\n".encode()
        digest = sha256(named + body).hexdigest()[:32]
        self.rows.append(Row(digest, block, lists, address, key, deposed, provider, body))


def block_address(block: ResourceBlock) -> str:
    """Return the address of a resource or an output, with the keys of its modules."""
    if block.mode == "output":
        return f"output.{block.name}"
    address = f"{'data.' if block.mode == 'data' else ''}{block.type}.{block.name}"
    if block.module:
        return f"{block.module}.{address}"
    # A resource type may be called "output".
    return f"resource.{address}" if address.startswith("output.") else address


def _read_block(text: Raw) -> tuple[ResourceBlock, bytes]:
    """Return a resource, and its fields that ResourceBlock does not declare."""
    extra = b""
    try:
        block = _block(text)
    except msgspec.ValidationError:
        fields = split_object(text)
        fields.pop("each", None)  # Terraform ignores it
        known = {
            name: fields.pop(name) for name in ResourceBlock.__struct_fields__ if name in fields
        }
        extra = restore(encode(fields)) if fields else b""
        try:
            block = _block(encode(known))
        except msgspec.ValidationError as exc:
            names = (bytes(known.get(name, b"?")).strip(b'"').decode() for name in ("type", "name"))
            raise _invalid_object(".".join(names)[:200], exc) from exc
    if block.mode not in ("managed", "data"):
        raise _invalid_object(block_address(block), f"invalid mode {block.mode!r}")
    return block, extra


def _read_instance(text: Raw) -> tuple[Instance, bytes]:
    """Return an instance, and its text without the fields that have columns."""
    others: dict[str, Raw] = {}
    try:
        one = _instance(text)
    except msgspec.ValidationError:
        others = split_object(text)
        known = {name: others.pop(name) for name in Instance.__struct_fields__ if name in others}
        one = Instance(**known)
    # Terraform ignores these two fields, so with any other form they are kept as unknown fields.
    if one.provider and bytes(one.provider)[0] not in b'"n':
        others["provider"], one.provider = one.provider, ABSENT
    if one.depends_on and bytes(one.depends_on)[0] not in b"[n":
        others["depends_on"], one.depends_on = one.depends_on, ABSENT
    if (paths := bytes(one.sensitive_attributes)) and not sensitive_paths.are_readable(paths):
        raise invalid(
            "invalid path in sensitive_attributes; each step must be a get_attr with a name, or an"
            " index with a typed value"
        )
    if len(paths) > 4:
        # A set, which Terraform up to 1.11 writes in random order.
        one.sensitive_attributes = Raw(
            b"[%s]" % b",".join(sorted(map(bytes, split_array(one.sensitive_attributes))))
        )
    if _present(one.identity_schema_version) == b"0" and not _present(one.identity):
        one.identity_schema_version = ABSENT  # newer releases write it always, older ones never
    if one.deposed and len((_text_or_none(one.deposed) or "").encode()) not in (0, 8):
        raise invalid(f"invalid deposed key {bytes(one.deposed).decode()}")
    if one.status and _present(one.status) not in (b"", b'""', b'"tainted"'):
        raise invalid(f"invalid status {bytes(one.status).decode()}")
    kept = one.index_key, one.deposed, one.provider, one.dependencies, one.depends_on
    one.index_key = one.deposed = one.provider = one.dependencies = one.depends_on = ABSENT
    body = encode(one)
    one.index_key, one.deposed, one.provider, one.dependencies, one.depends_on = kept
    if others:
        body = b"%s%s%s" % (body[:-1], b"," if len(body) > 2 else b"", encode(others)[1:])
    return one, body if len(body) > 2 else b'{"schema_version":0}'


def _invalid_object(address: str, problem: object) -> KilolockError:
    return invalid(f"{address}: {problem}", address=address)


def _printed_key(instance: Raw) -> str:
    """Return the key of an invalid instance as its address ends, or "" if it has no valid key."""
    try:
        return print_key(read_key(bytes(split_object(instance)["index_key"])))
    except (msgspec.MsgspecError, KilolockError, KeyError):
        return ""


_instance = msgspec.json.Decoder(Instance).decode
_text = msgspec.json.Decoder(str | None).decode
_block = msgspec.json.Decoder(ResourceBlock).decode


def _present(text: Raw) -> bytes:
    """Return the JSON of a field; empty for null, which means the same as absent."""
    if not text:
        return b""
    content = bytes(text)
    return b"" if content == b"null" else content


def _text_or_none(text: Raw) -> str | None:
    return _text(text) or None if text else None


def _digest(*parts: bytes) -> str:
    """Return the same UUID as kl_internal.text_digest."""
    digest = sha256(b"\n".join(parts)).hexdigest()
    return f"{digest[:8]}-{digest[8:12]}-{digest[12:16]}-{digest[16:20]}-{digest[20:32]}"

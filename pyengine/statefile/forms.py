"""Find the known fields whose form keeps Terraform from loading a state.

One such field makes the whole state unreadable. But a refused upload loses the record of real
infrastructure, so a field is refused only if no release from Terraform 0.13 on, and none of
OpenTofu, can load it. The checks are therefore as lenient as Go's JSON decoder and HCL's parser.

Fields that some of those releases ignore are never checked: `depends_on`, `skip_destroy`, the
identity, and the `provider` of an instance. Nor is `attributes`, which only a provider decodes, or
the address in a resource's `provider`: Terraform 1.5 skips a resource if that is invalid.
"""

import re
from functools import lru_cache
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Raw

from pyengine.statefile.json_text import invalid

# HCL allows white space and comments between the tokens of an address.
_GAP: Final = r"(?:[\s\ufeff]|/\*.*?\*/|(?:#|//)[^\n]*)*+"
_NAME: Final = r"(?![0-9-])(?:[\w-]|[^\x00-\x7f])++"
_DOT: Final = rf"{_GAP}\.{_GAP}"
_KEY: Final = rf'{_GAP}\[{_GAP}(?:[0-9][0-9.eE+-]*+|"(?:[^"\\]|\\.)*+"){_GAP}\]'
_CALL: Final = rf"module{_DOT}{_NAME}(?:{_KEY})?"
_CALLS: Final = rf"{_GAP}(?:{_CALL}{_DOT})*+"
# Such as "data" or "ephemeral". Any word is accepted, because a later release may add a mode.
_MODE: Final = rf"(?!module\b)[a-z]++{_DOT}"

_MODULE: Final = re.compile(rf"{_CALLS}{_CALL}{_GAP}", re.DOTALL)
_RESOURCE: Final = re.compile(
    rf"{_CALLS}(?:{_MODE}|(?!(?:module|data){_DOT})){_NAME}{_DOT}{_NAME}{_GAP}", re.DOTALL
)
_BASE64: Final = re.compile(r"(?:[A-Za-z0-9+/]{4})*+(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")

# Go also reads bytes from a list of numbers.
_private = msgspec.json.Decoder(str | list[Annotated[int, Meta(ge=0, le=255)] | None] | None).decode
_flat = msgspec.json.Decoder(dict[str, str | None] | None).decode
_addresses = msgspec.json.Decoder(list[str] | None).decode


class FormChecker:
    """Checks the objects of one document. Its methods raise `invalid_request`.

    Many objects share the checked values, so each distinct value is checked only once.
    """

    def __init__(self) -> None:
        self._instances: set[bytes] = set()
        self._dependencies: set[str] = set()

    def check_instance(self, version: Raw, private: Raw, flat: Raw, order: Raw) -> None:
        """Check `schema_version`, `private`, `attributes_flat` and `create_before_destroy`."""
        values = b"\n".join((version, private, flat, order))
        if values in self._instances:
            return
        if not _is_version(bytes(version)):
            raise invalid("schema_version must be a whole number, such as 0")
        if private and not _is_bytes(private):
            raise invalid("private must be a string in base64")
        if flat and not _is_flat(flat):
            raise invalid("attributes_flat must be an object whose values are strings")
        if bytes(order) not in (b"", b"null", b"true", b"false"):
            raise invalid("create_before_destroy must be true or false")
        self._instances.add(values)

    def check_dependencies(self, dependencies: Raw) -> None:
        """Check the field `dependencies` of an instance."""
        try:
            addresses = _addresses(dependencies) or ()
        except msgspec.ValidationError as exc:
            raise invalid("dependencies must be a list of resource addresses") from exc
        for address in addresses:
            if address not in self._dependencies and not _RESOURCE.fullmatch(address):
                raise invalid(
                    f"invalid dependency {address[:200]!r}; use the address of a resource without"
                    " an instance key, such as module.network.aws_vpc.main"
                )
        self._dependencies.update(addresses)


@lru_cache(maxsize=64)  # neighboring resources usually have the same module
def is_module(text: str) -> bool:
    """Return whether a resource's field `module` is the address of a module instance."""
    return bool(_MODULE.fullmatch(text))


def _is_version(text: bytes) -> bool:
    """Return whether Go reads JSON text as a uint64. It refuses 1.0 and -0."""
    if text in (b"", b"null"):
        return True
    return text.isdigit() and len(text) <= 20 and int(text) < 1 << 64


def _is_bytes(text: Raw) -> bool:
    try:
        value = _private(text)
    except msgspec.ValidationError:
        return False
    if not isinstance(value, str):
        return True
    return bool(_BASE64.fullmatch(value.replace("\r", "").replace("\n", "")))


def _is_flat(text: Raw) -> bool:
    try:
        _flat(text)
    except msgspec.ValidationError:
        return False
    return True

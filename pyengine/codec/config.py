"""Read the arguments of a provider block from JSON.

An argument may be `{"env": "NAME"}`, which stands for an environment variable. The variable holds
a string or, for lists and sets, JSON. Maps, objects and dynamic values cannot be variables. A
dynamic value is written as in a state: `{"value": ..., "type": ...}`.
"""

from collections.abc import Mapping
from typing import Any

import msgpack

from pyengine.codec.schema import Attribute, NestedBlock, SchemaBlock, object_type, read_schema
from pyengine.codec.text import CodecError, read_json
from pyengine.facts.secret_names import SECRET, secrecy
from pyengine.text.wording import count


class ProviderConfig:
    """Checks and encodes configurations of one provider. All errors are CodecErrors."""

    def __init__(self, schema: bytes | str) -> None:
        self._block = read_schema(schema).block
        self._type = object_type(self._block)

    @property
    def is_empty(self) -> bool:
        """Return whether the provider takes no arguments."""
        return not self._block.attributes and not self._block.block_types

    def build(self, config: bytes | str, environ: Mapping[str, str]) -> bytes:
        """Return the complete configuration as MessagePack; `environ` has the variables."""
        value = _Arguments(environ).block(self._block, read_json(config), "")
        packed: bytes = msgpack.packb(self._type.to_wire(value))
        return packed

    def check(self, config: bytes | str) -> list[str]:
        """Check a configuration, but not its variables.

        Returns the paths of sensitive arguments that contain their value instead of a variable.
        """
        arguments = _Arguments(None)
        self._type.to_wire(arguments.block(self._block, read_json(config), ""))
        return arguments.secrets


class _Arguments:
    """Resolves environment variables, and validates arguments as Terraform does."""

    def __init__(self, environ: Mapping[str, str] | None) -> None:
        self._environ = environ
        self.secrets: list[str] = []

    def block(self, block: SchemaBlock, value: Any, path: str) -> dict[str, Any]:
        if not isinstance(value, dict):
            raise CodecError("an object is required", path)
        attributes = {item.name: item for item in block.attributes}
        blocks = {item.type_name: item for item in block.block_types}
        for name in value:
            if name not in attributes and name not in blocks:
                known = ", ".join(sorted([*attributes, *blocks])) or "none"
                raise CodecError(f"there is no argument {name!r}; valid arguments: {known}", path)
        return {
            name: self._attribute(item, value.get(name), f"{path}.{name}")
            for name, item in attributes.items()
        } | {
            name: self._nested_block(item, value.get(name), f"{path}.{name}")
            for name, item in blocks.items()
        }

    def _attribute(self, attribute: Attribute, value: Any, path: str) -> Any:
        if value is None:
            if attribute.required:
                raise CodecError("a value is required", path)
            return None
        if not attribute.required and not attribute.optional:
            raise CodecError("the provider computes this value; remove the argument", path)
        match value:
            case {"env": str() as name, **others} if not others and _accepts_variable(attribute):
                value = self._variable(name, attribute, path)
            # Some providers, such as aws, do not mark their secrets.
            case _ if attribute.sensitive or (isinstance(value, str) and secrecy(path) >= SECRET):
                self.secrets.append(path.removeprefix("."))
        if attribute.nested_type is None or value is None:
            return value
        inner = SchemaBlock(attribute.nested_type.attributes)
        return self._nested(attribute.nested_type.nesting, inner, value, path)

    def _variable(self, name: str, attribute: Attribute, path: str) -> Any:
        if self._environ is None:
            return None
        if name not in self._environ:
            raise CodecError(f"the environment variable {name} is not set", path)
        text = self._environ[name]
        if isinstance(attribute.type, str):
            return text
        try:
            return read_json(text)
        except CodecError as exc:
            raise CodecError(f"the environment variable {name} is not JSON", path) from exc

    def _nested_block(self, nested: NestedBlock, value: Any, path: str) -> Any:
        if nested.nesting in ("LIST", "SET") and isinstance(value, dict):
            value = [value]  # as in Terraform's JSON syntax, a single block needs no list
        if nested.nesting in ("SINGLE", "GROUP") and isinstance(value, list) and len(value) < 2:
            value = value[0] if value else None  # without the schema, every block looks repeatable
        if nested.nesting != "MAP":
            given = len(value) if isinstance(value, list) else int(value is not None)
            least, most = nested.min_items, nested.max_items
            if given < least:
                raise CodecError(f"expected at least {count(least, 'block')}, not {given}", path)
            if 0 < most < given:
                raise CodecError(f"expected at most {count(most, 'block')}, not {given}", path)
        return None if value is None else self._nested(nested.nesting, nested.block, value, path)

    def _nested(self, nesting: str, block: SchemaBlock, value: Any, path: str) -> Any:
        match nesting, value:
            case (("SINGLE" | "GROUP"), _):
                return self.block(block, value, path)
            case "MAP", dict():
                return {k: self.block(block, v, f'{path}["{k}"]') for k, v in value.items()}
            case (("LIST" | "SET"), list()):
                return [self.block(block, v, f"{path}[{i}]") for i, v in enumerate(value)]
            case _:
                kind = "an object" if nesting == "MAP" else "a list"
                raise CodecError(f"{kind} of objects is required", path)


def _accepts_variable(attribute: Attribute) -> bool:
    """Return whether `{"env": NAME}` is a variable here, not a map or an object with that key."""
    if attribute.nested_type is not None:
        return attribute.nested_type.nesting in ("LIST", "SET")
    kind = attribute.type if isinstance(attribute.type, str) else attribute.type[0]
    return kind not in ("map", "object", "dynamic")

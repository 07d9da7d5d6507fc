from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Plan(_message.Message):
    __slots__ = ("format_version", "variables", "resource_changes", "output_changes", "backend", "binary_version", "drift", "errored", "applyable", "invocations")
    class VariablesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: Value
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[Value, _Mapping]] = ...) -> None: ...
    FORMAT_VERSION_FIELD_NUMBER: _ClassVar[int]
    VARIABLES_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_CHANGES_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_CHANGES_FIELD_NUMBER: _ClassVar[int]
    BACKEND_FIELD_NUMBER: _ClassVar[int]
    BINARY_VERSION_FIELD_NUMBER: _ClassVar[int]
    DRIFT_FIELD_NUMBER: _ClassVar[int]
    ERRORED_FIELD_NUMBER: _ClassVar[int]
    APPLYABLE_FIELD_NUMBER: _ClassVar[int]
    INVOCATIONS_FIELD_NUMBER: _ClassVar[int]
    format_version: int
    variables: _containers.MessageMap[str, Value]
    resource_changes: _containers.RepeatedCompositeFieldContainer[ResourceChange]
    output_changes: _containers.RepeatedCompositeFieldContainer[OutputChange]
    backend: Backend
    binary_version: str
    drift: _containers.RepeatedCompositeFieldContainer[ResourceChange]
    errored: bool
    applyable: bool
    invocations: _containers.RepeatedCompositeFieldContainer[Invocation]
    def __init__(self, format_version: _Optional[int] = ..., variables: _Optional[_Mapping[str, Value]] = ..., resource_changes: _Optional[_Iterable[_Union[ResourceChange, _Mapping]]] = ..., output_changes: _Optional[_Iterable[_Union[OutputChange, _Mapping]]] = ..., backend: _Optional[_Union[Backend, _Mapping]] = ..., binary_version: _Optional[str] = ..., drift: _Optional[_Iterable[_Union[ResourceChange, _Mapping]]] = ..., errored: _Optional[bool] = ..., applyable: _Optional[bool] = ..., invocations: _Optional[_Iterable[_Union[Invocation, _Mapping]]] = ...) -> None: ...

class Backend(_message.Message):
    __slots__ = ("config",)
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    config: Value
    def __init__(self, config: _Optional[_Union[Value, _Mapping]] = ...) -> None: ...

class Invocation(_message.Message):
    __slots__ = ("address",)
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    address: str
    def __init__(self, address: _Optional[str] = ...) -> None: ...

class ResourceChange(_message.Message):
    __slots__ = ("deposed_key", "provider", "change", "replace_paths", "reason", "address", "previous_address")
    class Reason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        NONE: _ClassVar[ResourceChange.Reason]
        TAINTED: _ClassVar[ResourceChange.Reason]
        TRIGGERED: _ClassVar[ResourceChange.Reason]
        IN_CHECK: _ClassVar[ResourceChange.Reason]
    NONE: ResourceChange.Reason
    TAINTED: ResourceChange.Reason
    TRIGGERED: ResourceChange.Reason
    IN_CHECK: ResourceChange.Reason
    DEPOSED_KEY_FIELD_NUMBER: _ClassVar[int]
    PROVIDER_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    REPLACE_PATHS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    deposed_key: str
    provider: str
    change: Change
    replace_paths: _containers.RepeatedCompositeFieldContainer[Path]
    reason: ResourceChange.Reason
    address: str
    previous_address: str
    def __init__(self, deposed_key: _Optional[str] = ..., provider: _Optional[str] = ..., change: _Optional[_Union[Change, _Mapping]] = ..., replace_paths: _Optional[_Iterable[_Union[Path, _Mapping]]] = ..., reason: _Optional[_Union[ResourceChange.Reason, str]] = ..., address: _Optional[str] = ..., previous_address: _Optional[str] = ...) -> None: ...

class OutputChange(_message.Message):
    __slots__ = ("name", "change", "sensitive")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    SENSITIVE_FIELD_NUMBER: _ClassVar[int]
    name: str
    change: Change
    sensitive: bool
    def __init__(self, name: _Optional[str] = ..., change: _Optional[_Union[Change, _Mapping]] = ..., sensitive: _Optional[bool] = ...) -> None: ...

class Change(_message.Message):
    __slots__ = ("action", "values", "sensitive_before", "sensitive_after", "importing")
    class Action(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        NO_OP: _ClassVar[Change.Action]
        CREATE: _ClassVar[Change.Action]
        READ: _ClassVar[Change.Action]
        UPDATE: _ClassVar[Change.Action]
        DELETE: _ClassVar[Change.Action]
        DELETE_THEN_CREATE: _ClassVar[Change.Action]
        CREATE_THEN_DELETE: _ClassVar[Change.Action]
        FORGET: _ClassVar[Change.Action]
    NO_OP: Change.Action
    CREATE: Change.Action
    READ: Change.Action
    UPDATE: Change.Action
    DELETE: Change.Action
    DELETE_THEN_CREATE: Change.Action
    CREATE_THEN_DELETE: Change.Action
    FORGET: Change.Action
    class Import(_message.Message):
        __slots__ = ()
        def __init__(self) -> None: ...
    ACTION_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    SENSITIVE_BEFORE_FIELD_NUMBER: _ClassVar[int]
    SENSITIVE_AFTER_FIELD_NUMBER: _ClassVar[int]
    IMPORTING_FIELD_NUMBER: _ClassVar[int]
    action: Change.Action
    values: _containers.RepeatedCompositeFieldContainer[Value]
    sensitive_before: _containers.RepeatedCompositeFieldContainer[Path]
    sensitive_after: _containers.RepeatedCompositeFieldContainer[Path]
    importing: Change.Import
    def __init__(self, action: _Optional[_Union[Change.Action, str]] = ..., values: _Optional[_Iterable[_Union[Value, _Mapping]]] = ..., sensitive_before: _Optional[_Iterable[_Union[Path, _Mapping]]] = ..., sensitive_after: _Optional[_Iterable[_Union[Path, _Mapping]]] = ..., importing: _Optional[_Union[Change.Import, _Mapping]] = ...) -> None: ...

class Value(_message.Message):
    __slots__ = ("msgpack",)
    MSGPACK_FIELD_NUMBER: _ClassVar[int]
    msgpack: bytes
    def __init__(self, msgpack: _Optional[bytes] = ...) -> None: ...

class Path(_message.Message):
    __slots__ = ("steps",)
    class Step(_message.Message):
        __slots__ = ("attribute", "key")
        ATTRIBUTE_FIELD_NUMBER: _ClassVar[int]
        KEY_FIELD_NUMBER: _ClassVar[int]
        attribute: str
        key: Value
        def __init__(self, attribute: _Optional[str] = ..., key: _Optional[_Union[Value, _Mapping]] = ...) -> None: ...
    STEPS_FIELD_NUMBER: _ClassVar[int]
    steps: _containers.RepeatedCompositeFieldContainer[Path.Step]
    def __init__(self, steps: _Optional[_Iterable[_Union[Path.Step, _Mapping]]] = ...) -> None: ...

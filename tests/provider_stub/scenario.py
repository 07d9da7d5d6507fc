"""The calls of a provider, answered as a scenario says.

A scenario is a JSON object. All members are optional:

| member | meaning |
|---|---|
| `protocol` | 5 or 6; the default is 5 |
| `tls` | whether to use TLS |
| `handshake` | what is printed before the first call: see `__main__` |
| `schema`, `resource_type` | the schema of one type, by default `widget_thing` |
| `schemas` | schemas by type |
| `provider_schema` | the schema of the configuration |
| `schema_optional` | whether GetProviderSchema may be skipped; the default is true |
| `schema_description_bytes` | makes the schema larger |
| `identity_schemas` | `{type: {"version", "attributes": [{"name", "type"}]}}` |
| `reads` | answers to ReadResource in order; the last one repeats |
| `reads_by_id`, `reads_by_type` | answers by `id` attribute or by type; they win over `reads` |
| `has_files` | an object exists only while the file that its `id` names does |
| `upgrades` | answers to UpgradeResourceState in order; the last one repeats |
| `schema_answer`, `validate`, `configure` | diagnostics of these calls |
| `crash_on`, `hang_on` | names of calls that end the program, or never return |
| `crash_on_read` | the number of the read that ends the program; later ones never return |
| `panic` | what is printed before a crash |
| `noise_bytes` | how much is printed during each call |
| `log` | a file that gets one JSON line for each call |

Without an answer, reads and upgrades return what was sent. An answer has `new_state_msgpack_hex` or
`new_state_json` (for upgrades `upgraded_state_...`), `private_b64`, `identity_msgpack_hex`,
`deferred`, `sensitive_paths`, `diagnostics`, and `delay` in seconds.
"""

import base64
import json
import os
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import grpc
import msgpack

from pyengine.provider.proto import tfplugin_pb2 as tfplugin

# Methods whose names are not those of our messages.
MESSAGES = {
    "GetSchema": "GetProviderSchema",
    "PrepareProviderConfig": "ValidateProviderConfig",
    "ConfigureProvider": "Configure",
    "StopProvider": "Stop",
}
LOGGED: dict[str, Callable[[Any], Any]] = {
    "type": lambda request: request.type_name,
    "version": lambda request: request.version,
    "config": lambda request: request.config.msgpack.hex(),
    "json": lambda request: request.raw_state.json.decode(),
    "flat": lambda request: dict(request.raw_state.flatmap),
    "state": lambda request: request.current_state.msgpack.hex(),
    "private": lambda request: request.private.hex(),
    "identity": lambda request: request.current_identity.identity_data.msgpack.hex(),
}


def plan_as_proposed(encoded: bytes, _context: Any) -> bytes:
    from tf.gen import tfplugin_pb2 as pb  # only a few tests plan, and this takes time to import

    proposed = pb.PlanResourceChange.Request.FromString(encoded).proposed_new_state
    return pb.PlanResourceChange.Response(planned_state=proposed).SerializeToString()


class Scenario(grpc.GenericRpcHandler):
    """Answers all calls of one provider."""

    def __init__(self, scenario: dict[str, Any]) -> None:
        self.scenario = scenario
        self.protocol = scenario.get("protocol", 5)
        self.counts: Counter[str] = Counter()
        self.lock = threading.Lock()

    def service(self, details: Any) -> Any:
        """Return the handler of a call; None means that it is not supported."""
        service, _, method = details.method[1:].partition("/")
        if service == "plugin.GRPCController":
            return grpc.unary_unary_rpc_method_handler(self.shutdown)
        name = MESSAGES.get(method, method)
        if service != f"tfplugin{self.protocol}.Provider":
            return None
        if name == "GetResourceIdentitySchemas" and "identity_schemas" not in self.scenario:
            return None
        if name == "PlanResourceChange":
            return grpc.unary_unary_rpc_method_handler(plan_as_proposed)
        message = getattr(tfplugin, name, None)
        if message is None:  # such as validation of resources, with which all is well
            return grpc.unary_unary_rpc_method_handler(lambda _request, _context: b"")
        return grpc.unary_unary_rpc_method_handler(
            lambda request, _: self.answer(name, request, message.Response()),
            request_deserializer=message.Request.FromString,
            response_serializer=message.Response.SerializeToString,
        )

    def shutdown(self, _request: bytes, _context: Any) -> bytes:
        if "Shutdown" in self.scenario.get("hang_on", ()):
            threading.Event().wait()
        os._exit(0)

    def answer(self, name: str, request: Any, response: Any) -> Any:
        """Log the call, misbehave if the scenario says so, and fill the response."""
        scenario = self.scenario
        number = self.log(name, request)
        os.write(2, b"x" * scenario.get("noise_bytes", 0) + b"\n")
        crash_on_read = scenario.get("crash_on_read") if name == "ReadResource" else None
        if name in scenario.get("crash_on", ()) or number == crash_on_read:
            print(scenario.get("panic", "panic"), file=sys.stderr, flush=True)
            os._exit(3)
        if name in scenario.get("hang_on", ()) or (crash_on_read and number > crash_on_read):
            threading.Event().wait()
        match name:
            case "GetProviderSchema":
                self.fill_schemas(response)
                fill(response, scenario.get("schema_answer", {}))
            case "GetResourceIdentitySchemas":
                self.fill_identity_schemas(response)
            case "ValidateProviderConfig":
                fill(response, scenario.get("validate", {}))
            case "Configure":
                fill(response, scenario.get("configure", {}))
            case "UpgradeResourceState":
                response.upgraded_state.json = request.raw_state.json
                fill(response, self.nth("upgrades", number))
            case "UpgradeResourceIdentity":
                response.upgraded_identity.identity_data.json = request.raw_identity.json
            case "ReadResource":
                self.fill_read(request, response, number)
        return response

    def log(self, name: str, request: Any) -> int:
        """Write a call to the log; return how often it was made."""
        entry = {"call": name}
        for label, read in LOGGED.items():
            with suppress(AttributeError):
                entry[label] = read(request)
        with self.lock:
            self.counts[name] += 1
            if "log" in self.scenario:
                with Path(self.scenario["log"]).open("a", encoding="utf-8") as file:
                    file.write(json.dumps(entry) + "\n")
            return self.counts[name]

    def nth(self, answers: str, number: int) -> dict[str, Any] | None:
        found = self.scenario.get(answers)
        return found[min(number, len(found)) - 1] if found else None

    def fill_schemas(self, response: Any) -> None:
        scenario = self.scenario
        response.provider.CopyFrom(self.schema(scenario.get("provider_schema", {})))
        response.provider.block.description = "x" * scenario.get("schema_description_bytes", 0)
        is_optional = scenario.get("schema_optional", True)
        response.server_capabilities.get_provider_schema_optional = is_optional
        schemas = dict(scenario.get("schemas", {}))
        if "schema" in scenario:
            schemas[scenario.get("resource_type", "widget_thing")] = scenario["schema"]
        for name, form in schemas.items():
            response.resource_schemas[name] = self.schema(form).SerializeToString()

    def fill_identity_schemas(self, response: Any) -> None:
        for name, form in self.scenario["identity_schemas"].items():
            response.identity_schemas[name].version = form["version"]
            for item in form["attributes"]:
                response.identity_schemas[name].identity_attributes.add(
                    name=item["name"], type=json.dumps(item["type"]).encode()
                )

    def fill_read(self, request: Any, response: Any, number: int) -> None:
        state = request.current_state.msgpack
        answer = self.scenario.get("reads_by_type", {}).get(request.type_name)
        if "reads_by_id" in self.scenario:
            answer = self.scenario["reads_by_id"].get(msgpack.unpackb(state).get("id"), answer)
        answer = self.nth("reads", number) if answer is None else answer
        if self.scenario.get("has_files") and not Path(msgpack.unpackb(state)["id"]).exists():
            answer = {"new_state_json": None}
        if answer is None:
            response.new_state.msgpack = state
            response.private = request.private
            if request.HasField("current_identity"):
                response.new_identity.CopyFrom(request.current_identity)
        else:
            fill(response, answer)

    def schema(self, form: dict[str, Any]) -> Any:
        """Return a schema in our JSON form as a message."""
        return tfplugin.Schema(
            version=form.get("version", 0), block=self.block(form.get("block", {}))
        )

    def block(self, form: dict[str, Any]) -> Any:
        nested = form.get("block_types", ())
        return tfplugin.Block(
            attributes=map(self.attribute, form.get("attributes", ())),
            block_types=[{**item, "block": self.block(item["block"])} for item in nested],
        )

    def attribute(self, form: dict[str, Any]) -> bytes:
        fields = dict(form)
        if "nested_type" in form:
            attributes = map(self.attribute, form["nested_type"]["attributes"])
            fields["nested_type"] = {**form["nested_type"], "attributes": attributes}
        else:
            fields["type"] = json.dumps(form["type"]).encode()
        message = tfplugin.Attribute6 if self.protocol == 6 else tfplugin.Attribute5
        data: bytes = message(**fields).SerializeToString()
        return data


def fill(response: Any, answer: dict[str, Any] | None) -> None:
    """Put an answer of the scenario into a response."""
    for name, value in (answer or {}).items():
        match name:
            case "delay":
                time.sleep(value)
            case "private_b64":
                response.private = base64.b64decode(value)
            case "identity_msgpack_hex":
                response.new_identity.identity_data.msgpack = bytes.fromhex(value)
            case "deferred":
                response.deferred.reason = value["reason"]
            case "sensitive_paths":
                response.sensitive_paths.extend(map(attribute_path, value))
            case "diagnostics":
                for item in value:
                    path = attribute_path(item.get("attribute", ()))
                    response.diagnostics.add(**{**item, "attribute": path})
            case _ if name.endswith("_msgpack_hex"):
                state = getattr(response, name.removesuffix("_msgpack_hex"))
                state.msgpack = bytes.fromhex(value)
            case _:
                state = getattr(response, name.removesuffix("_json"))
                state.json = json.dumps(value).encode()


def attribute_path(steps: Any) -> Any:
    """Return a path of names and indexes; `{"key": "a"}` is a key."""
    selectors = {str: "attribute_name", int: "element_key_int"}
    return tfplugin.AttributePath(
        steps=[
            {"element_key_string": step["key"]}
            if isinstance(step, dict)
            else {selectors[type(step)]: step}
            for step in steps
        ]
    )

"""The real AWS provider, which has the largest schema. It calls a cloud on loopback."""

import asyncio
import json
import random
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import msgspec
import pytest

from pyengine.codec import Codec, DynamicValue, ProviderConfig
from pyengine.codec.types import BoolType, ListType, MapType, NumberType, ObjectType, Type
from pyengine.provider.client import Provider
from pyengine.provider.discovery import FoundProvider, SearchPath
from pyengine.provider.errors import ProviderError
from pyengine.provider.schemas import ProviderSchemas

pytestmark = pytest.mark.variant

# What `terraform init` writes into the lock file for this version.
VERSION = "5.100.0"
HASH = "h1:edXOJWE4ORX8Fm+dpVpICzMZJat4AX0VRCAy/xkcOc0="
CONFIG = {
    "region": "eu-west-1",
    "access_key": "none",
    "secret_key": {"env": "SECRET"},
    "skip_credentials_validation": True,
    "skip_requesting_account_id": True,
    "skip_metadata_api_check": "true",
    "max_retries": "1",
}


@pytest.fixture(scope="module")
def found() -> FoundProvider:
    mirrors = [
        path.parents[2] for path in Path("/").glob("*/*/registry.terraform.io/hashicorp/aws")
    ]
    try:
        return SearchPath.from_environment(mirrors).find("hashicorp/aws")
    except ProviderError:
        pytest.skip("the AWS provider is not installed on this machine")


@pytest.fixture(scope="module")
def schemas(found: FoundProvider) -> ProviderSchemas:
    async def get_schema() -> ProviderSchemas:
        async with await Provider.start(found.executable) as provider:
            assert await provider.identity_schemas() == {}
            return await provider.get_schema()

    return asyncio.run(get_schema())


@pytest.mark.costly
def test_hash_is_that_of_terraform(found: FoundProvider) -> None:
    if found.version != VERSION:
        pytest.skip(f"the hash is that of {VERSION}")
    assert found.hash == HASH


def test_upgrade_configure_and_read(found: FoundProvider, schemas: ProviderSchemas) -> None:
    codec = Codec(schemas.resource("aws_vpc"))

    async def run(url: str) -> None:
        text = json.dumps({**CONFIG, "endpoints": {"sts": url, "ec2": url}})
        config = ProviderConfig(schemas.provider).build(text, {"SECRET": "none"})
        async with await Provider.start(found.executable) as provider:
            stored = b'{"id":"vpc-1","cidr_block":"10.0.0.0/16","tags":{"a":"b"}}'
            upgraded = await provider.upgrade_resource_state("aws_vpc", 1, stored)
            state = codec.decode(upgraded.value)
            assert json.loads(state)["tags"] == {"a": "b"}
            await provider.configure(config, validate=False)
            with pytest.raises(ProviderError, match="aws_none"):
                await provider.upgrade_resource_state("aws_none", 0, b"{}")
            answer = await provider.read_resource("aws_vpc", codec.encode(state), private=b"{}")
            assert (answer.new_state, answer.private) == (None, b"{}")

    with empty_cloud() as url:
        asyncio.run(run(url))


class NotFound(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        error = "<Error><Code>InvalidVpcID.NotFound</Code></Error>"
        body = f"<Response><Errors>{error}</Errors></Response>".encode()
        self.send_response(400)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: Any) -> None:  # noqa: ANN401
        pass


@contextmanager
def empty_cloud() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), NotFound) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def value(chance: random.Random, type_: Type, depth: int = 0) -> Any:  # noqa: ANN401
    """Return a random value of a type; very deep lists are empty."""
    match type_:
        case ObjectType():
            return {
                name: value(chance, member.type, depth + 1)
                for name, member in type_.members.items()
                if not member.is_write_only and chance.random() < 0.8
            }
        case MapType():
            return {key: value(chance, type_.element, depth + 1) for key in "ba"}
        case ListType():
            length = 0 if depth > 7 else chance.randint(0, 2)
            return [value(chance, type_.element, depth + 1) for _ in range(length)]
        case NumberType():
            return chance.choice([0, 7, -1, 2**70, 2**53 + 1])
        case BoolType():
            return chance.random() < 0.5
        case _:
            return chance.choice(["", "arn:aws:x", "<&>", "é", "0", '{"a":[1]}'])


def assert_round_trips(schemas: ProviderSchemas, names: Iterable[str]) -> None:
    for name in names:
        codec = Codec(schemas.resource(name))
        text = msgspec.json.encode(value(random.Random(name), codec.type))
        canonical = codec.decode(DynamicValue(codec.encode(text)))
        assert codec.decode(DynamicValue(codec.encode(canonical))) == canonical, name
        assert codec.strip_unknown(canonical) is canonical, name
        codec.merge_sensitive(canonical, None)


def test_values_of_some_types_round_trip(schemas: ProviderSchemas) -> None:
    names = sorted(schemas.resource_types)
    assert len(names) > 1500
    assert_round_trips(schemas, ["aws_wafv2_web_acl", "aws_instance", *names[::40]])


@pytest.mark.costly
def test_values_of_all_types_round_trip(schemas: ProviderSchemas) -> None:
    assert_round_trips(schemas, schemas.resource_types)

"""S3 keys with empty or "." parts, which Terraform 1.5 cleans before it sends a request."""

from uuid import uuid4

import pytest

from tests.support.states.documents import instance, output, resource, state
from tests.support.states.mirroring import Mirror
from tests.support.states.named_secrets import unique_plain_secret

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("key", ["prod//db.tfstate", "prod/./db.tfstate", "./prod/db.tfstate"])
def test_a_reader_of_an_unclean_key_is_masked(kl, service, key):
    mirror, password = Mirror(kl, service, uuid4().hex), unique_plain_secret()
    config = {"bucket": mirror.prefix, "key": key}
    values = instance({"backend": "s3", "config": {"value": config}})
    reader = resource("db", values, mode="data", type="terraform_remote_state")
    mirror.save("app.tfstate", state(1, reader, resource("user", instance({"note": password}))))
    outputs = {"word": output(password) | {"sensitive": True}}
    mirror.save(f"{mirror.prefix}/prod/db.tfstate", state(1, resource("db"), outputs=outputs))
    mirror.run("source")

    assert mirror.backend("app").rows(
        "select attributes ->> 'note' from kl.resources"
        " where state_name = %(name)s and mode = 'managed'"
    ) == [("(sensitive value)",)]
    assert len(service.call("backend_states", backend="s3", config=config)) == 1


@pytest.mark.parametrize(("key", "count"), [("prod//db.tfstate", 1), ("prod/db.tfstate", 0)])
def test_only_its_own_spelling_names_an_object_with_an_unclean_key(kl, service, key, count):
    mirror = Mirror(kl, service, uuid4().hex)
    mirror.save("db.tfstate", state(1, resource("db")))
    mirror.run("source")
    origin = f"s3://{mirror.prefix}/prod//db.tfstate"  # no file can have such a name
    mirror.as_owner(
        "db", f"update kl_internal.states set origin = '{origin}' where name = %(name)s returning 1"
    )
    config = {"bucket": mirror.prefix, "key": key}
    assert len(service.call("backend_states", backend="s3", config=config)) == count

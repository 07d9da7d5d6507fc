"""kl.same_objects compares the objects of two plans."""

import pytest

from pyengine.client.conflicts.excerpts import Excerpt
from tests.support.states.documents import state

GROUP = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:targetgroup/api/1"
ROLE = "arn:aws:iam::{}:role/api"
AZURE = "/subscriptions/11111111-2222-3333-4444-555555555555/resourceGroups/Main"
MASK = "(sensitive value)"


def given(name, **attributes):
    return {"type": name, "attributes": attributes}


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        (given("aws_alb_target_group", id=GROUP), given("aws_lb_target_group", id=GROUP), True),
        (given("aws_lb_listener", id=GROUP), given("aws_lb_target_group", id=GROUP), False),
        (
            given("azurerm_resource_group", id=AZURE),
            given("azapi_resource", id=AZURE.lower()),
            True,
        ),
        (given("terraform_data", id="42"), given("terraform_data", id="42"), True),
        (given("terraform_data", id=MASK), given("terraform_data", id=MASK), False),
        (given("terraform_data"), given("terraform_data"), False),
        (
            given("aws_iam_role", id="api", arn=ROLE.format("1" * 12)),
            given("aws_iam_role", id="api", arn=ROLE.format("2" * 12)),
            False,
        ),
        (given("random_password", id="none"), given("random_password", id="none"), False),
        (given("random_shuffle", id="-"), given("random_shuffle", id="-"), False),
        (given("aws_s3_bucket", id="none"), given("aws_s3_bucket", id="none"), True),
        ({"type": "random_password"}, {"type": "random_password"}, False),
        ({"type": "aws_alb"}, {"type": "aws_lb"}, True),
        ({"type": "aws_alb"}, {"type": "azapi_resource"}, False),
    ],
)
def test_two_objects(backend, one, other, is_same):
    backend.post(state())
    others = [given("random_id", id="42"), other]
    pairs = backend.server.call("same_objects", state=backend.name, objects=[one], others=others)
    assert pairs == ([{"object_no": 1, "other_no": 2}] if is_same else [])


def manifest(api_version="apps/v1", kind="Deployment", namespace="shop"):
    metadata = {"name": "web", "namespace": namespace}
    value = {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": "treetop"}
    return "kubernetes_manifest.a", {"manifest": {"value": value, "type": "dynamic"}}


TYPED = {"id": "shop/web", "metadata": [{"name": "web", "namespace": "shop", "uid": "1"}]}


@pytest.mark.variant
@pytest.mark.parametrize("is_concealed", [False, True])
@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        (manifest(), manifest("apps/v1beta2"), True),
        (manifest(), ("kubernetes_deployment_v1.a", TYPED), True),
        (("kubernetes_deployment.a", TYPED), ("kubernetes_deployment_v1.a", TYPED), True),
        (manifest("v1", "Service"), ("kubernetes_service.a", TYPED), True),
        (manifest("serving.knative.dev/v1", "Service"), ("kubernetes_service.a", TYPED), False),
        (manifest(), manifest(namespace="other"), False),
        (
            ("vault_mount.a", {"id": "old", "accessor": "kv_0a1b2c3d"}),
            ("vault_mount.a", {"id": "new", "accessor": "kv_0a1b2c3d"}),
            True,
        ),
    ],
)
def test_the_excerpts_that_kl_sends(backend, one, other, is_same, is_concealed):
    backend.post(state())
    excerpts = [Excerpt.of(*one), Excerpt.of(*other)]
    if is_concealed:
        excerpts = [excerpt.concealed(b"key") for excerpt in excerpts]
    own, theirs = ([excerpt.as_json()] for excerpt in excerpts)
    assert "treetop" not in str(own)
    pairs = backend.server.call("same_objects", state=backend.name, objects=own, others=theirs)
    assert bool(pairs) == is_same

"""A refresh that finds only namesakes has read another cluster, server or region."""

import json

import pytest

from tests.support.states.documents import instance, resource
from tests.support.states.findings import Team

PROVIDER = 'provider["registry.terraform.io/acme/widget"]'
REFUSED = "another object of the same name for widget_thing.a.*-accept-deletions"


def thing(name, place="prod", provider=PROVIDER):
    one = instance({"id": name, "uid": place and f"{name}-in-the-{place}-cluster"})
    return resource(name, one, type="widget_thing", provider=provider)


@pytest.fixture
def team(backend):
    team = Team(backend)
    team.apply(thing("a"), thing("b"), thing("plain", place=None))
    return team


def test_a_namesake_and_a_deletion_need_to_be_accepted(team):
    versions = team.backend.versions()
    for arguments in ({}, {"dry_run": True}, {"unread": ["widget_thing.plain"]}):
        with pytest.raises(AssertionError, match=REFUSED):
            team.refresh(thing("a", "staging"), gone=["widget_thing.b"], **arguments)
    assert team.backend.versions() == versions
    assert team.findings() == []

    changes = team.refresh(thing("a", "staging"), gone=["widget_thing.b"], accept_deletions=True)
    assert changes["widget_thing.b"] == "deleted"


def test_an_object_without_an_id_proves_nothing_if_two_with_one_are_gone(team):
    gone = ["widget_thing.a", "widget_thing.b"]
    with pytest.raises(AssertionError, match=r"by their names, but not widget_thing\.a.*-accept"):
        team.refresh(gone=gone)
    assert team.findings() == []
    assert team.refresh(gone=gone, accept_deletions=True) == dict.fromkeys(gone, "deleted")


@pytest.mark.variant
def test_two_namesakes_are_refused(team):
    with pytest.raises(AssertionError, match=REFUSED):
        team.refresh(thing("a", "staging"), thing("b", "staging"))


@pytest.mark.variant
def test_one_object_that_was_created_again_is_stored(team):
    team.apply(thing("a"), thing("plain", place=None))
    assert list(team.refresh(thing("a", "new"))) == ["widget_thing.a"]


@pytest.mark.variant
def test_an_earlier_deletion_is_not_the_second_object(team):
    team.refresh(gone=["widget_thing.b"])
    assert list(team.refresh(thing("a", "new"))) == ["widget_thing.a"]


@pytest.mark.variant
def test_an_object_that_keeps_its_id_proves_the_place(team):
    changes = team.refresh(thing("a", "new"), gone=["widget_thing.plain"])
    assert changes["widget_thing.plain"] == "deleted"


@pytest.mark.variant
@pytest.mark.parametrize("apart", ["provider", "slice"])
def test_another_provider_configuration_or_slice_proves_nothing(team, apart):
    provider = f"{PROVIDER}.other" if apart == "provider" else PROVIDER
    team.apply(thing("a"), thing("b"), thing("c", provider=provider))
    if apart == "slice":
        team.backend.slice("other", "widget_thing.c")
    with pytest.raises(AssertionError, match=REFUSED):
        team.refresh(thing("a", "staging"), gone=["widget_thing.b"])


@pytest.mark.variant
def test_objects_that_an_apply_has_replaced_meanwhile_are_no_namesakes(team):
    run_id = team.call("begin_refresh")["run_id"]
    replaced = [thing("a", "new"), thing("b", "new")]
    team.apply(*replaced, thing("plain", place=None))
    read = {"resources": replaced, "gone": [], "upgraded": [], "checked": 3}
    (result,) = team.call("commit_refresh", run_id=run_id, configured=[PROVIDER], **read)
    assert result["superseded"] == 2


@pytest.mark.variant
def test_one_arn_in_another_region_is_refused_even_if_deletions_are_accepted(team):
    def group(region):
        one = instance({"id": "g", "arn": f"arn:aws:logs:{region}:111111111111:g"})
        return resource("g", one, type="widget_thing", provider=PROVIDER)

    team.apply(thing("a"), group("eu-west-1"))
    with pytest.raises(AssertionError, match=r"widget_thing\.g from another account or region"):
        team.refresh(group("us-east-1"), accept_deletions=True)


def release(first_deployed, revision, *, as_list=False):
    metadata = {"first_deployed": first_deployed, "revision": revision}
    return {"name": "shop", "namespace": "x", "metadata": [metadata] if as_list else metadata}


def role(account, unique_id):
    return {"arn": f"arn:aws:iam::{account}:role/ci", "unique_id": unique_id}


@pytest.mark.variant
@pytest.mark.parametrize(
    ("type_", "stored", "live", "evidence"),
    [
        ("helm_release", release(1, 1), release(1, 2), "same"),
        ("helm_release", release(1, 1), release(2, 1), "other"),
        ("helm_release", release(1, 1, as_list=True), release(1, 1), "same"),
        ("vault_mount", {"accessor": "kv_11111111"}, {"accessor": "kv_22222222"}, "other"),
        ("vault_policy", {"policy": "# text"}, {"policy": ""}, "changed"),
        ("vault_policy", {"policy": "\0", "tags": None}, {"policy": "\0", "tags": []}, "unchanged"),
        ("linux_user", {"uid": 1000}, {"uid": 1001}, "changed"),
        ("aws_iam_role", role("1" * 12, "A"), role("1" * 12, "B"), "same"),
        ("aws_iam_role", role("1" * 12, "A"), role("2" * 12, "B"), "other"),
        ("aws_iam_role", role("1" * 12, "A"), None, "gone"),
        ("vault_policy", {"policy": "# text"}, None, "missing"),
    ],
)
def test_the_evidence_of_a_read(team, type_, stored, live, evidence):
    read = {"type": type_, "stored": json.dumps(stored), "live": live and json.dumps(live)}
    assert team.call("place_evidence", reads=[read]) == [{"evidence": evidence, "objects": 1}]


@pytest.mark.variant
@pytest.mark.parametrize(("argument", "evidence"), [("name", "unchanged"), ("etag", "changed")])
def test_only_the_arguments_of_a_block_change_its_object(team, argument, evidence):
    stored, live = (json.dumps({"name": "shop", "etag": etag}) for etag in "12")
    read = {"type": "github_repository", "stored": stored, "live": live, "arguments": [argument]}
    assert team.call("place_evidence", reads=[read]) == [{"evidence": evidence, "objects": 1}]


@pytest.mark.variant
@pytest.mark.parametrize(("argument", "evidence"), [("name", "elsewhere"), ("arn", "other")])
def test_an_own_arn_in_another_region_is_elsewhere(team, argument, evidence):
    arns = (f"arn:aws:logs:{region}:111111111111:x" for region in ("eu-west-1", "us-east-1"))
    stored, live = (json.dumps({"arn": arn}) for arn in arns)
    read = {"type": "aws_thing", "stored": stored, "live": live, "arguments": [argument]}
    assert team.call("place_evidence", reads=[read]) == [{"evidence": evidence, "objects": 1}]

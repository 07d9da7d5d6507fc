"""A plan that updates an object is stale once another apply has written one of its children."""

import uuid

import pytest

from tests.support.servers.plans import apply_is_stale, begin_apply, call, create_plan
from tests.support.states.documents import instance, lock_info, resource, state

SHOP, WIKI, NAMESAKE = 't.role["shop"]', 't.role["wiki"]', 't.role["role"]'
ROLES = {
    "shop": {"id": "4711", "arn": "arn:acme:role/shop-1", "name": 'ACME\\"shop"', "size": "large"},
    "wiki": {"id": "47110", "name": "wiki"},
    "role": {"id": "9", "name": "role"},
}


def write(backend, serial, grants, dependencies=("t.role",), **options):
    roles = [instance(attributes, index_key=key) for key, attributes in ROLES.items()]
    children = [
        instance({"role": role}, index_key=key, dependencies=list(dependencies))
        for key, role in grants.items()
    ]
    blocks = [resource("role", *roles, type="t")]
    blocks += [resource("grant", *children, type="t")] if children else []
    backend.post(state(serial, *blocks), **options).raise_for_status()


@pytest.fixture
def backend(each_service):
    made = each_service.backend()
    write(made, 1, {"old": "4711", "other": "wiki"})
    call(made.slice("p"), "create_slice", writes=["t.role"], permanent=False, root_slice="rest")
    return made


def causes(backend, updated=(SHOP,), **details):
    """Lock as the apply of the plan. Return the children with their parents, if it is stale."""
    place = {"state": backend.name, "slice": "p"}
    if updated is not None:
        run = {"apply_id": str(uuid.uuid4()), "lane": "native-slice", "actor": "ann", "who": "ann"}
        objects = [{"address": address} for address in updated]
        backend.server.call("begin_scoped_apply", **place, **run, objects=objects, **details)
    plan = backend.slice("p")
    plan.lock(lock_info("ann")).raise_for_status()
    rows = backend.server.call("stale_causes", **place)
    assert (plan.get().json()["serial"] > 1) == bool(rows)
    return {row["address"]: row["parent"] for row in rows}


@pytest.mark.parametrize(
    ("role", "is_child"),
    [
        ("4711", True),
        ("arn:acme:role/shop-1/*", True),
        (ROLES["shop"]["name"], True),
        ('{"roles":[4711]}', True),
        ("47110", False),
        ("large", False),
        ("shop-1 role arn acme", False),
    ],
)
def test_a_new_dependent_is_a_child_if_it_holds_an_identifier(backend, role, is_child):
    write(backend, 2, {"old": "4711", "other": "wiki", "new": role})
    assert causes(backend) == ({'t.grant["new"]': SHOP} if is_child else {})


@pytest.mark.parametrize("after", [{}, {"old": "wiki"}, {"old": "4711 changed"}])
def test_a_child_may_be_removed_changed_or_given_to_another_parent(backend, after):
    write(backend, 2, after | {"other": "wiki"})
    assert causes(backend) == {'t.grant["old"]': SHOP}


def test_a_child_that_came_and_went_counts(backend):
    write(backend, 2, {"old": "4711", "other": "wiki", "new": "4711"})
    write(backend, 3, {"old": "4711", "other": "wiki"})
    assert causes(backend) == {'t.grant["new"]': SHOP}


def test_a_child_of_another_key_changes_nothing(backend):
    write(backend, 2, {"old": "4711"})
    assert causes(backend) == {}


def test_without_a_run_each_writable_object_counts(backend):
    write(backend, 2, {"old": "4711"})
    assert causes(backend, updated=None) == {'t.grant["other"]': WIKI}


def test_only_the_objects_of_the_present_run_count(backend):
    plan, wiki = backend.slice("p"), [{"address": WIKI}]
    ended = begin_apply(plan, objects=wiki)
    backend.server.call("finish_scoped_apply", state=backend.name, apply_id=ended, status="failed")
    begin_apply(create_plan(backend, "other", "t.role"), objects=wiki)
    begin_apply(plan)
    write(backend, 2, {})
    assert causes(backend, updated=None) == {'t.grant["old"]': SHOP, 't.grant["other"]': WIKI}


def test_the_objects_of_another_run_do_not_count(backend):
    begin_apply(create_plan(backend, "other", "t.role"), objects=[{"address": WIKI}])
    write(backend, 2, {"old": "4711"})
    assert causes(backend) == {}


def test_a_child_makes_only_the_scoped_plans_of_its_parent_stale(backend):
    others = backend.slice("team", "t.role"), create_plan(backend, "unrelated", "t.user")
    write(backend, 2, {})
    assert [call(other, "stale_causes") for other in others] == [[], []]
    assert causes(backend) == {'t.grant["old"]': SHOP}


def test_a_dependent_of_another_updated_block_is_no_child(backend):
    parents = [
        resource(name, instance({"id": f"{name}-1"}, index_key="a"), type="t")
        for name in ("role", "user")
    ]
    backend.post(state(2, *parents)).raise_for_status()
    plan = create_plan(backend, "both", "t.role", "t.user")
    grant = resource("grant", instance({"note": "role-1"}, dependencies=["t.user"]), type="t")
    backend.post(state(3, *parents, grant)).raise_for_status()
    assert not apply_is_stale(plan)


@pytest.mark.parametrize("is_new", [True, False])
def test_a_written_dependent_of_an_object_without_a_key_needs_no_identifier(backend, is_new):
    def app(url):
        return resource("app", instance({"url": url}, dependencies=["t.db"]), type="t")

    database = resource("db", instance({"id": "db-1"}), type="t")
    backend.post(state(2, database, *([] if is_new else [app("old")]))).raise_for_status()
    plan = create_plan(backend, "db", "t.db")
    backend.post(state(3, database, app("new"))).raise_for_status()
    assert apply_is_stale(plan)


def test_an_object_that_does_not_depend_on_the_block_is_no_child(backend):
    write(backend, 2, {"old": "4711", "other": "wiki", "new": "4711"}, dependencies=["t.user"])
    assert causes(backend) == {}


@pytest.mark.parametrize(("referred", "is_child"), [("t.role", True), ("t.user", False)])
def test_a_reference_in_the_configuration_counts_as_a_dependency(backend, referred, is_child):
    write(backend, 2, {"old": "4711", "other": "wiki", "new": "4711"}, dependencies=[])
    found = causes(backend, referrers={"t.grant": [referred]})
    assert found == ({'t.grant["new"]': SHOP} if is_child else {})


def test_the_name_of_an_attribute_is_no_identifier(backend):
    write(backend, 2, {"other": "wiki"})
    assert causes(backend, updated=[NAMESAKE]) == {}


@pytest.mark.parametrize("slice_name", ["", "rest"])
def test_an_apply_without_a_lock_needs_no_temporary_slice(backend, slice_name):
    run = {"apply_id": str(uuid.uuid4()), "lane": "full-trunk-fallback", "actor": "ann"}
    backend.server.call("begin_scoped_apply", state=backend.name, slice=slice_name, **run)
    assert backend.server.call("apply_run_status", apply_id=run["apply_id"])["status"] == "running"


def test_a_refresh_or_a_removal_from_the_state_is_no_apply(backend):
    write(backend, 2, {"old": "4711 drifted", "other": "wiki"}, source="refresh")
    backend.server.call("remove_resources", state=backend.name, addresses=["t.grant"], apply=True)
    assert causes(backend) == {}


def test_a_destroyed_object_has_the_rule_for_new_dependents_instead(backend):
    place = {"state": backend.name, "slice": "p"}
    backend.server.call("record_destroyed", **place, blocks=["t.role"], objects=[SHOP])
    write(backend, 2, {"other": "wiki"})
    assert causes(backend) == {}


WEB = {"id": "default/web", "metadata": [{"name": "web", "uid": "1"}]}


def of_provider(resource_type, name, attributes, source=None):
    source = source or f"registry.terraform.io/hashicorp/{resource_type.partition('_')[0]}"
    members = {"type": resource_type, "provider": f'provider["{source}"]'}
    return resource(name, instance(attributes), **members)


@pytest.mark.parametrize(
    ("parent_type", "entry_type", "entry", "is_child"),
    [
        ("vault_role", "vault_grant", {"role": "web"}, True),
        ("vault_role", "vault_grant", {"role": "arn:vault:role/Web"}, True),
        ("vault_role", "vault_grant", {"roles": ["shop", "web"]}, True),
        ("vault_role", "vault_grant", {"metadata": [{"name": "web"}]}, True),
        ("vault_role", "vault_grant", {"role": "web-2", "policy": '{"a":"/web'}, False),
        ("vault_role", "vault_grant", {"id": "web", "name": "web", "project": "web"}, False),
        ("vault_role", "vault_grant", {"role": "web", "tags": None}, False),
        ("vault_role", "vault_grant", WEB, False),
        ("vault_role", "vault_kv_secret_v2", {"mount": "web"}, False),
        ("google_bucket", "google_storage_bucket_iam_member", {"bucket": "web"}, False),
        ("google_set", "google_bigquery_dataset_iam_member", {"dataset_id": "web"}, True),
        ("vault_role", "consul_grant", {"role": "web"}, False),
        ("acme_role", "acme_grant", {"project": "web"}, True),
        ("random_pet", "random_id", {"prefix": "web"}, False),
    ],
)
@pytest.mark.parametrize("is_removed", [False, True], ids=["written", "removed"])
def test_an_entry_of_the_provider_needs_no_reference(
    each_service, parent_type, entry_type, entry, is_child, is_removed
):
    backend = each_service.backend()
    parent, child = of_provider(parent_type, "p", WEB), of_provider(entry_type, "e", entry)
    versions = [[parent, child], [parent]] if is_removed else [[parent], [parent, child]]
    backend.post(state(1, *versions[0])).raise_for_status()
    create_plan(backend, "p", f"{parent_type}.p")
    backend.post(state(2, *versions[1])).raise_for_status()
    expected = {f"{entry_type}.e": f"{parent_type}.p"} if is_child else {}
    assert causes(backend, [f"{parent_type}.p"]) == expected


@pytest.mark.parametrize(
    ("path", "is_child"),
    [
        ("secret/wiki/config", False),
        ("secret/shop/config", True),
        ("https://vault.test/v1/Secret/shop/config/", True),
        ("shop/config", True),
        ("config", True),
    ],
)
def test_another_path_with_the_same_last_segment_names_no_parent(each_service, path, is_child):
    backend = each_service.backend()
    parent = of_provider("vault_generic_secret", "p", {"id": "secret/shop/config"})
    backend.post(state(1, parent)).raise_for_status()
    create_plan(backend, "p", "vault_generic_secret.p")
    other = of_provider("vault_generic_secret", "e", {"id": path, "path": path})
    backend.post(state(2, parent, other)).raise_for_status()
    assert bool(causes(backend, ["vault_generic_secret.p"])) == is_child


def test_an_entry_of_another_registry_may_hold_a_number(each_service):
    backend = each_service.backend()
    parent = of_provider("google_group", "p", {"id": "7"})
    beta = "registry.opentofu.org/hashicorp/google-beta"
    backend.post(state(1, parent)).raise_for_status()
    create_plan(backend, "p", "google_group.p")
    entries = [of_provider("google_member", name, {name: 7}, beta) for name in ("group_id", "port")]
    backend.post(state(2, parent, *entries)).raise_for_status()
    assert causes(backend, ["google_group.p"]) == {"google_member.group_id": "google_group.p"}

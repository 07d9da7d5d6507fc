"""Which applies take turns: those that may rewrite the same object of a service."""

import pytest

from tests.support.servers.plans import call, create_plan
from tests.support.states.documents import instance, lock_info, resource, state

VAULT = 'provider["registry.terraform.io/hashicorp/vault"]'
MEMBERS = "vault_group_member"
HOLDS = "holds provider vault (turn)"


@pytest.fixture
def backend(each_service):
    made = each_service.backend()
    made.post(state(1, resource("a"), resource("b"))).raise_for_status()
    return made


def provider_of(resource_type):
    return f"registry.terraform.io/hashicorp/{resource_type.partition('_')[0]}"


def member(value, resource_type=MEMBERS, argument="group_id", **more):
    """Return a row for any of the arrays of kl.request_turns."""
    kind = {"provider": provider_of(resource_type), "type": resource_type}
    return kind | {"argument": argument, "value": value} | more


def update(value, resource_type="vault_identity_group"):
    return member(value, resource_type, "id")


def unknown(*origins, **more):
    return member(None, origins=origins, **more)


def origin(attribute="id", provider=VAULT, is_created=True):
    return {"provider": provider, "is_created": is_created, "attribute": attribute}


def changed(resource_type, **more):
    """Return a changed type whose objects name nothing."""
    return member(None, resource_type, None, **more)


def provisioner(resource_type, **more):
    return {"type": resource_type, "argument": None, "is_provisioned": True} | more


def plan(backend, name, *rows, writes=None, reads=()):
    """Create the slice of a plan, request its turns, and return whether it may wait for them."""
    members = {"writes": writes or [f"t.{name}"], "reads": reads}
    call(backend.slice(name), "create_slice", **members, permanent=False, root_slice="rest")
    return request(backend, name, *rows)


def request(backend, name, *rows):
    names = [row for row in rows if row["argument"] not in ("id", None)]
    updates = [row for row in rows if row["argument"] == "id"]
    return call(backend.slice(name), "request_turns", types=rows, names=names, updates=updates)


def lock(backend, name, operation="OperationTypeApply"):
    """Return the description of the conflict, or None."""
    response = backend.slice(name).lock(lock_info(name, operation, Who=name))
    return None if response.is_success else response.json()["ID"]


def second_waits(backend, first, second):
    plan(backend, "ann", first)
    assert lock(backend, "ann") is None
    plan(backend, "bob", second)
    return bool(lock(backend, "bob"))


GOOGLE_BETA = "registry.opentofu.org/hashicorp/google-beta"
FORK = "registry.terraform.io/acme/vault"
FUNCTION = "arn:aws:lambda:eu-west-1:123456789012:function"


@pytest.mark.parametrize(
    ("first", "second", "waits"),
    [
        (member("g1"), member("g1", "vault_other", "group"), True),
        (member("g1"), member("g2"), False),
        (member("g1"), member(None), False),
        (member(""), member(""), False),
        (member("/groups/G1/"), member("arn:vault:g1"), True),
        (member(f"{FUNCTION}:shop:live"), member("shop"), True),
        (member(f"{FUNCTION}:shop:live"), member(f"{FUNCTION}:wiki:live"), False),
        (member("g1", "aws_member"), member("g1"), False),
        (member('{"a": "b"}'), member('{"a": "b"}'), False),
        (member("a\nb"), member("a\nb"), False),
        (member("g1"), member("g1", provider=f"{VAULT}.west"), True),
        (member("r", "google_nat"), member("r", "google_nat", provider=GOOGLE_BETA), True),
        (member("r", "google_nat"), member("s", "google_nat", provider=GOOGLE_BETA), False),
        (member("g1"), update("groups/g1"), True),
        (update("g1"), member("g1"), True),
        (update("g1"), member("g2"), False),
        (update("g1"), update("g1", "vault_policy"), False),
    ],
)
def test_only_the_entries_and_the_update_of_one_parent_wait(backend, first, second, waits):
    assert second_waits(backend, first, second) == waits


@pytest.mark.parametrize(
    ("first", "second", "waits"),
    [
        (changed("acme_a"), changed("acme_b"), True),
        (changed("acme_a"), changed("other_a"), False),
        (changed("acme_a"), changed("other_a", provider=provider_of("acme_a")), True),
        (changed("acme_a"), changed("acme_b", is_independent=True), False),
        (changed("acme_a"), update("b", "acme_b") | {"is_independent": True}, True),
        (changed(MEMBERS), changed(MEMBERS), False),
        (changed(MEMBERS, provider=FORK), changed(MEMBERS, provider=FORK), True),
        (changed(MEMBERS, provider=FORK), member("g1"), True),
        (changed(MEMBERS, provider="example.com/hashicorp/vault"), member("g1"), True),
        (changed("null_resource"), changed("null_resource"), False),
        (provisioner("null_resource"), provisioner("aws_instance"), True),
        (provisioner("null_resource"), provisioner("null_resource", is_independent=True), False),
        (provisioner("acme_a"), changed("acme_b"), False),
        (changed("null_a", is_added=True), changed("null_b", is_added=True), True),
        (changed("null_a", is_added=True), changed("tls_a", is_added=True), False),
    ],
)
def test_what_nobody_has_examined_takes_one_turn(backend, first, second, waits):
    assert second_waits(backend, first, second) == waits


@pytest.mark.parametrize(
    ("first", "second", "waits"),
    [
        (unknown(origin()), unknown(origin()), False),
        (unknown(origin()), member("g1"), True),
        (unknown(origin()), member("g1", argument="group_name"), True),
        (unknown(origin()), member("g1", argument="entity_id"), False),
        (unknown(origin()), update("g1"), False),
        (member("g1"), unknown(origin()), False),
        (member("g1"), unknown(origin(), origin(is_created=False)), True),
        (update("g1"), unknown(origin("parent_id")), True),
        (update("g1"), unknown(origin(provider=provider_of("random_id"))), True),
        (update("g1"), unknown(), True),
        (update("g1"), unknown(argument="policy"), False),
    ],
)
def test_an_unknown_parent_is_any_parent_unless_the_plan_creates_it(backend, first, second, waits):
    assert second_waits(backend, first, second) == waits


def test_an_entry_of_a_locked_parent_does_not_wait_for_a_new_parent(backend):
    backend.post(state(2, resource("group", instance({"id": "g1"}), type="t"))).raise_for_status()
    plan(backend, "ann", unknown(origin()))
    assert lock(backend, "ann") is None
    plan(backend, "bob", member("g1"), reads=["t.group"])
    plan(backend, "carol", member("g2"), reads=["t.group"])
    assert lock(backend, "bob") is None
    assert lock(backend, "carol").endswith(HOLDS)


def test_a_listed_type_also_takes_the_turn_of_its_family(backend):
    (row,) = backend.rows(
        "select named.type, named.argument, whole.type as sibling"
        " from kl.shared_parents as named join kl.shared_parents as whole using (family)"
        " where named.argument is not null and whole.argument is null order by 1, 3 limit 1"
    )
    named, argument, sibling = row
    plan(backend, "ann", member("p1", named, argument))
    plan(backend, "bob", member("p2", named, argument))
    plan(backend, "carol", changed(sibling))
    plan(backend, "dan", member(None, named, argument))
    assert (lock(backend, "ann"), lock(backend, "bob")) == (None, None)
    assert lock(backend, "dan").endswith("(turn)")
    assert lock(backend, "carol").endswith("(turn)")


def test_a_turn_has_the_queue_and_the_release_of_its_lock(backend):
    for name in ("ann", "bob", "carol"):
        assert plan(backend, name, member("secret-name"))
    assert lock(backend, "ann") is None
    assert lock(backend, "bob").endswith(HOLDS)
    assert backend.server.call("turn_holders", state=backend.name, slice="bob") == [
        {
            "family": "provider vault",
            "types": [MEMBERS],
            "actor": "ann",
            "apply_id": None,
            "lock_id": "ann",
            "seems_dead": False,
        }
    ]

    backend.slice("ann").unlock(lock_info("ann")).raise_for_status()
    assert "is ahead in the queue" in lock(backend, "carol")
    assert lock(backend, "bob") is None
    assert backend.server.call("turn_holders", state=backend.name, slice="bob") == []


def test_a_wait_names_only_the_types_whose_turns_conflict(backend):
    plan(backend, "ann", member("g1"), member("g2", "vault_group_alias"))
    assert lock(backend, "ann") is None
    plan(backend, "bob", update("g1"), update("p1", "vault_policy"))
    assert lock(backend, "bob").endswith(HOLDS)
    (holder,) = call(backend.slice("bob"), "turn_holders")
    assert holder["types"] == [MEMBERS, "vault_identity_group"]


def test_a_holder_seems_dead_after_ten_minutes_without_a_save(backend):
    assert second_waits(backend, member("g1"), member("g1"))

    def seems_dead():
        return [row["seems_dead"] for row in call(backend.slice("bob"), "turn_holders")]

    assert seems_dead() == [False]
    backend.server.rows(
        "update kl_internal.reservations set created_at = created_at - interval '11 min'"
        " where state_id = %(state_id)s returning 1",
        state_id=backend.server.call("state_id", state=backend.name),
    )
    assert seems_dead() == [True]

    ann = backend.slice("ann")
    document = ann.get().json()
    saved = document | {"serial": document["serial"] + 1, "resources": [resource("ann", type="t")]}
    ann.post(saved, lock_id="ann").raise_for_status()
    assert seems_dead() == [False]


def test_a_retry_waits_only_for_its_present_turns(backend):
    plan(backend, "ann", member("g1"))
    plan(backend, "bob", member("g1"))
    assert lock(backend, "ann") is None
    assert lock(backend, "bob")
    request(backend, "bob", member("g2"))
    assert lock(backend, "bob") is None

    backend.slice("ann").unlock(lock_info("ann")).raise_for_status()
    assert lock(backend, "ann") is None


def test_only_an_apply_takes_a_turn(backend):
    plan(backend, "ann", member("g1"))
    plan(backend, "bob", member("g1"))
    assert lock(backend, "ann") is None
    assert lock(backend, "bob", "state-mv") is None


def test_a_wait_for_a_turn_blocks_no_address(backend):
    plan(backend, "ann", member("g1"))
    plan(backend, "bob", member("g1"), writes=["t.bob", "t.more"])
    plan(backend, "carol", writes=["t.bob"])
    assert lock(backend, "ann") is None
    assert lock(backend, "bob")
    assert lock(backend, "carol") is None

    # Now Bob also waits for an address, so he is next.
    assert lock(backend, "bob").endswith("holds t.bob (write)")
    backend.slice("carol").unlock(lock_info("carol")).raise_for_status()
    assert "is ahead in the queue" in lock(backend, "carol")


def test_an_ordinary_conflict_comes_first_and_allows_no_wait(backend):
    plan(backend, "ann", member("g1"))
    plan(backend, "bob", member("g2"))
    assert (lock(backend, "ann"), lock(backend, "bob")) == (None, None)
    assert not plan(backend, "carol", member("g1"), writes=["t.bob"])
    assert lock(backend, "carol").endswith("holds t.bob (write)")


def test_a_plan_a_permanent_slice_and_the_rest_take_no_turn(backend):
    backend.slice("team", f"{MEMBERS}.team", "t.ann", "t.bob")
    backend.slice("other", f"{MEMBERS}.other")
    plan(backend, "ann", unknown())
    plan(backend, "bob", unknown())
    assert lock(backend, "ann") is None
    assert lock(backend, "bob", "OperationTypePlan") is None
    assert lock(backend, "other") is None
    assert lock(backend, "rest") is None

    arguments = {"state": backend.name, "slice": "team", "types": [], "names": [], "updates": []}
    response = backend.server.client.post("/v1/call/request_turns", json=arguments)
    assert "only the temporary slice of a plan" in response.text


@pytest.mark.parametrize(
    ("written", "waits"),
    [
        ("module.m.terraform_data.all", True),
        ("module.m", True),
        ("module.m.data.t.all", False),
        ("output.all", False),
    ],
)
def test_a_client_that_says_nothing_takes_all_turns(backend, written, waits):
    plan(backend, "ann", provisioner("null_resource"))
    assert lock(backend, "ann") is None
    call(backend.slice("old"), "create_slice", writes=[written], permanent=False)
    assert bool(lock(backend, "old")) == waits


def test_only_an_apply_with_a_turn_waits_for_one_that_has_all(backend):
    call(backend.slice("old"), "create_slice", writes=["t.old"], permanent=False)
    assert lock(backend, "old") is None
    create_plan(backend, "ann", "t.ann")
    plan(backend, "bob", member("g1"))
    assert lock(backend, "ann") is None
    assert lock(backend, "bob").endswith("holds every parent (turn)")
    assert [row["family"] for row in call(backend.slice("bob"), "turn_holders")] == ["*"]


def test_a_plan_of_the_same_name_in_another_state_has_its_own_turns(backend):
    neighbor = backend.server.backend()
    for name in ("ann", "bob"):
        plan(backend, name, member("g1"))
        plan(neighbor, name, member(name))
    assert (lock(neighbor, "ann"), lock(neighbor, "bob")) == (None, None)
    assert lock(backend, "ann") is None
    assert lock(backend, "bob")


def test_a_plan_without_a_parent_has_no_turn_to_wait_for(backend):
    assert not plan(backend, "ann")
    assert not plan(backend, "bob", member(None))


def test_only_a_slice_that_is_still_queued_waits_for_a_holder(backend):
    def holders(name):
        return [row["lock_id"] for row in call(backend.slice(name), "turn_holders")]

    neighbor = backend.server.backend()
    for place in (backend, neighbor):
        for name in ("ann", "bob", "carol"):
            plan(place, name, member("g1"))
        assert lock(place, "ann") is None
    assert lock(backend, "bob")
    assert lock(neighbor, "carol")
    assert holders("bob") == ["ann"]
    assert holders("carol") == []

    backend.server.rows(
        "update kl_internal.reservations set expires_at = now()"
        " where state_id = %(state_id)s and waits returning 1",
        state_id=backend.server.call("state_id", state=backend.name),
    )
    assert holders("bob") == []


ARGUMENTS = ["id", "name", "region", "key_type", "org_id", "tenant_id", "role", "group_id"]


@pytest.mark.parametrize(
    ("kind", "more", "names", "if_required"),
    [
        (changed(MEMBERS), [], ["group_id"], ["role"]),
        (
            changed(MEMBERS),
            ["metadata.0.name", "metadata.0.x_id"],
            ["group_id", "metadata.0.name"],
            ["role"],
        ),
        (changed(MEMBERS), ["tags"], [], []),
        (changed(MEMBERS), ["effective_labels"], [], []),
        (changed(MEMBERS), ["metadata.0.name", "metadata.0.uid"], [], []),
        (changed(MEMBERS, is_independent=True), [], [], []),
        (changed("aws_route53_record"), [], [], []),
        (changed(MEMBERS, provider=FORK), [], [], []),
        (changed("local_file"), [], [], []),
    ],
)
def test_a_client_sends_only_what_an_entry_names(each_service, kind, more, names, if_required):
    (row,) = each_service.call("turn_arguments", types=[kind | {"arguments": ARGUMENTS + more}])
    assert (row["names"], row["if_required"]) == (names, if_required)
    assert bool(row["identifiers"]) == (kind["type"] != "local_file")


def test_no_value_is_stored(backend):
    plan(backend, "ann", member("secret-name"), update("secret-id"))
    (row,) = backend.server.rows(
        "select turns::text from kl_internal.slices where state_id = %(state_id)s",
        state_id=backend.server.call("state_id", state=backend.name),
    )
    assert "provider" in str(row)
    assert "secret" not in str(row)


def test_a_state_without_a_version_has_turns(each_service):
    backend = each_service.backend()
    assert plan(backend, "ann", member("g1"))
    assert plan(backend, "bob", member("g1"))
    assert lock(backend, "ann") is None
    assert lock(backend, "bob")
    assert backend.server.call("turn_holders", state=backend.name, slice="bob")

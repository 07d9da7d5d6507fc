"""The server's side of an enforced policy: which lock it grants, and which write it marks."""

import uuid

import pytest

from tests.support.servers import engine
from tests.support.servers.guarded import Guarded
from tests.support.states.documents import encoded, lock_info, resource
from tests.support.states.policies import TAKEN, queues, stored

pytestmark = pytest.mark.variant

APPLY = "OperationTypeApply"


@pytest.fixture
def shop(server):
    backend = server.backend(f"shop-{uuid.uuid4()}")
    backend.post(queues(a="jobs")).raise_for_status()
    with stored(server, "names", TAKEN, enforced=True):
        yield backend


def events(backend, kind):
    return [detail for name, detail in backend.events() if name == kind]


def bypassed(backend):
    """Return the column bypassed_policies of the latest change."""
    return backend.server.call("list_activity", prefix=backend.name)[0]["bypassed_policies"]


def page(server, path):
    cookie = f"kilolock_token={Guarded(server).token('admin')}"
    return server.client.get(path, headers={"Cookie": cookie}).text


class Apply:
    """The requests of one kl apply, with a token that has these permissions."""

    def __init__(self, backend, *permissions, objects=None, who="ann"):
        self.backend, self.id = backend, str(uuid.uuid4())
        self.guarded = Guarded(backend.server)
        self.token = self.guarded.token("state:read", "state:write", *permissions)
        run = {"lane": "full-trunk-fallback", "actor": "ann", "who": who, "objects": objects}
        self.call("begin_scoped_apply", **run).raise_for_status()

    def call(self, function, **arguments):
        body = {"state": self.backend.name, "apply_id": self.id, "slice": ""} | arguments
        return self.guarded.request(self.token, "POST", f"/v1/call/{function}", json=body)

    def admit(self, passed=(), ignored=()):
        return self.call("admit_apply", passed=passed, ignored=ignored)

    def lock(self, lock_id, run=""):
        info, path = lock_info(lock_id, APPLY) | {"Who": "ann"}, f"{self.backend.path}?kl_run={run}"
        return self.guarded.request(self.token, "LOCK", path, json=info).status_code


def test_the_level_is_listed_and_replaced(server, kld):
    server.backend("shop").post(queues(a="jobs")).raise_for_status()
    assert "Added the enforced policy" in kld("policy", "add", "a", "-", "--enforce", sql=TAKEN)
    assert kld("policy", "list") == "a  default/default  enforced"
    assert "<small>enforced" in page(server, "/ui/policies")
    both = kld("policy", "add", "a", "-", "--enforce", "--advisory", sql=TAKEN)
    assert "cannot be both advisory and enforced" in both
    assert "Replaced the mandatory policy" in kld("policy", "add", "a", "-", sql=TAKEN)
    assert server.backend().lock(lock_info("plain", APPLY)).is_success


def test_only_an_admitted_run_gets_the_lock(shop):
    apply = Apply(shop)
    assert apply.lock("terraform of an older kl") == 423
    assert apply.admit(passed=["another"]).status_code == 403
    assert apply.lock(apply.id) == 423

    assert apply.admit(passed=["names"]).is_success
    assert apply.lock("before kl has locked", apply.id) == 423
    assert apply.lock(apply.id) == 200
    assert apply.lock("with the same user and token") == 423
    assert apply.lock("of another run", uuid.uuid4()) == 423
    assert apply.lock("its terraform", apply.id) == 200
    assert apply.lock("another terraform", apply.id) == 423


def test_a_refused_terraform_that_retries_does_not_get_the_lock_of_a_run(shop):
    apply = Apply(shop)
    assert apply.lock("plain") == 423
    apply.admit(passed=["names"]).raise_for_status()
    assert apply.lock(apply.id) == 200
    assert apply.lock("plain") == 423
    assert apply.lock("its terraform", apply.id) == 200
    assert [each["lock"]["ID"] for each in events(shop, "refuse_apply")] == ["plain"]


def test_a_policy_that_is_enforced_after_the_check_refuses_the_run(shop):
    apply = Apply(shop)
    apply.admit(passed=["names"]).raise_for_status()
    with stored(shop.server, "later", TAKEN, enforced=True):
        assert apply.lock(apply.id) == 423


@pytest.mark.parametrize("permission", ["policy:override", "admin"])
def test_an_override_needs_its_permission(shop, permission):
    engineer, approved = Apply(shop), Apply(shop, permission)
    refusal = engineer.admit(ignored=["names"])
    assert refusal.status_code == 403
    assert "the enforced policy names needs the permission policy:override" in refusal.text
    assert engineer.lock(engineer.id) == 423
    assert engineer.admit(passed=["names"], ignored=["merely mandatory"]).is_success
    assert events(shop, "override_policy") == []

    assert approved.admit(ignored=["names"]).is_success
    assert approved.lock(approved.id) == 200
    assert events(shop, "override_policy") == [
        {"policies": ["names"], "apply_id": approved.id, "author": "ann"}
    ]


def test_a_token_for_a_slice_can_override_in_that_slice(shop):
    shop.slice("net", "module.net")
    guarded, run = Guarded(shop.server), {"state": shop.name, "apply_id": str(uuid.uuid4())}
    token = guarded.token("state:read", "state:write", "policy:override", slice="net")
    for name, status in (("net", 200), ("rest", 403)):
        body = run | {"slice": name, "passed": [], "ignored": ["names"]}
        response = guarded.request(token, "POST", "/v1/call/admit_apply", json=body)
        assert response.status_code == status, response.text


def test_an_unfinished_run_without_a_lock_covers_only_its_own_writes(shop):
    apply = Apply(shop, who=None)
    apply.admit(passed=["names"]).raise_for_status()
    for serial, query in ((2, f"?kl_run={apply.id}"), (3, "")):
        document = queues(serial, a=f"name {serial}")
        assert apply.guarded.request(
            apply.token, "POST", shop.path + query, json=document
        ).is_success
    assert [each["version_no"] for each in events(shop, "bypass_policy")] == [3]


def test_a_state_without_a_lock_is_stored_and_marked(shop):
    assert bypassed(shop) is None
    assert shop.post(queues(2, a="jobs", b="jobs")).is_success
    author = shop.server.call("version_author", state=shop.name)[0]["author"]
    assert events(shop, "bypass_policy") == [
        {"policies": ["names"], "version_no": 2, "operation": None, "author": author}
    ]
    assert bypassed(shop) == ["names"]
    assert page(shop.server, f"/ui/activity?prefix={shop.name}").count("bypassed policies") == 1


def test_a_stopped_run_is_one_refusal_by_the_enforced_policies(shop):
    for invocation, policies in (("a", ["mandatory"]), *[("b", ["mandatory", "names"])] * 2):
        result = {"result": "stopped", "reason": "no", "info": {"invocation": invocation}}
        shop.server.call(
            "record_apply_result", state=shop.name, actor="ann", policies=policies, **result
        )
    (event,) = shop.server.call("list_policy_events", prefix=shop.name)
    assert (event["kind"], event["author"], event["policies"]) == ("refuse_apply", "ann", ["names"])


@pytest.mark.parametrize(
    ("operation", "expected"),
    [
        ("OperationTypeRefresh", None),
        ("state-mv", None),
        ("state-rm", None),
        ("taint", None),
        ("OperationTypeInvalid", ["names"]),  # terraform import
        ("OperationTypePlan", ["names"]),
        ("state-push", ["names"]),
        ("migration destination state", ["names"]),
        ("a command of a later release", ["names"]),
    ],
)
def test_other_commands_work_and_are_marked_if_they_can_add_objects(shop, operation, expected):
    assert shop.lock(lock_info("plain", operation)).is_success
    assert shop.post(queues(2, a="jobs", b="mail"), "plain").is_success
    assert bypassed(shop) == expected


def test_a_replacement_with_an_equal_object_is_not_marked(shop):
    apply = Apply(shop, objects=[{"address": "queue.a", "actions": ["delete", "create"]}])
    apply.admit(passed=["names"]).raise_for_status()
    shop.server.call("finish_scoped_apply", state=shop.name, apply_id=apply.id, status="committed")
    assert shop.versions() == 2
    assert events(shop, "bypass_policy") == []


def test_a_commit_of_the_protocol_is_marked(shop):
    engine.begin(shop, "terraform_data.web").commit(engine.delta(resource("web")))
    assert bypassed(shop) == ["names"]


def test_repairs_by_kl_are_not_marked(shop, kl, sign_in):
    sign_in("state:read", "state:write")
    for line in ("state mv queue.a queue.b", "state rm queue.b", "rollback -to=v1"):
        done = kl(*line.split(), f"-state={shop.name}")
        assert done.exit_code == 0, done
    assert shop.versions() == 4
    assert events(shop, "bypass_policy") == []


def test_a_push_by_kl_is_marked_unless_it_creates_the_state(shop, kl, sign_in, tmp_path):
    sign_in("state:read", "state:write")
    file, new = tmp_path / "outage.tfstate", shop.server.backend(f"{shop.name}-new")
    file.write_bytes(encoded(queues(2, a="jobs", b="jobs")))
    for backend in (shop, new):
        done = kl("state", "push", str(file), f"-state={backend.name}")
        assert done.exit_code == 0, done
    assert [each["version_no"] for each in events(shop, "bypass_policy")] == [2]
    assert events(new, "bypass_policy") == []


def test_a_migration_by_kl_is_not_marked(shop, kl, sign_in, tmp_path):
    sign_in("state:read", "state:write")
    (tmp_path / "old").mkdir()
    for document in (queues(a="jobs"), queues(2, a="mail")):
        (tmp_path / "old/app.tfstate").write_bytes(encoded(document))
        done = kl("migrate", "from", str(tmp_path / "old"), f"-prefix={shop.name}-old")
        assert done.exit_code == 0, done
    imported = shop.server.backend(f"{shop.name}-old/app")
    assert imported.versions() == 2
    assert events(imported, "bypass_policy") == []


def test_an_apply_that_locked_before_the_policy_still_saves(server):
    backend = server.backend()
    backend.lock(lock_info("early", APPLY)).raise_for_status()
    with stored(server, "names", TAKEN, enforced=True):
        assert backend.post(queues(a="jobs"), "early").is_success
    assert events(backend, "bypass_policy") == []


def test_kl_recover_can_lock_to_save_an_unchecked_apply(shop):
    assert shop.lock(lock_info("recover", APPLY) | {"Info": "kl recover"}).is_success


def test_another_environment_is_not_affected(server):
    name = f"lab-{uuid.uuid4()}"
    server.call("create_environment", workspace="default", name=name)
    with stored(server, "names", TAKEN, environment=f"default/{name}", enforced=True):
        assert server.backend().lock(lock_info("plain", APPLY)).is_success

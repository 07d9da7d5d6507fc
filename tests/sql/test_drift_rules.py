"""Rules give expected changes the kind "ignored", and hide nothing else."""

import json
from pathlib import Path

import pytest

from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, resource, state

ADDRESS = 'module.app["a.b"].x_group.web[0]'
BEFORE = {"id": "g", "size": 1, "size_max": 5, "tags": {"team": "x"}, "disk": [{"gb": 1, "io": 1}]}
TAGS = {"tags": {"team": "x", "k8s.io/a": "1"}}

# The rule's address and attribute, what changes, and whether that is ignored.
CASES = [
    ("*", "size", {"size": 2}, True),
    ("*", "size", {"size_max": 2}, False),
    ("*", "size", {"size": 2, "size_max": 2}, False),
    ("*", "size*", {"size": 2, "size_max": 2}, True),
    ("*", "*", {"size": 2, "disk": []}, True),
    ("*", "tags", {"tags": None}, True),
    ("*", 'tags["team"]', {"tags": {"team": "y"}}, True),
    ("*", "tags.team", {"tags": None}, True),
    ("*", "tags.team", TAGS, False),
    ("*", 'tags["k8s.io/*"]', TAGS, True),
    ("*", 'tags["k8s.io/*"]', {"tags": {"team": "x", "k8sXio/a": "1"}}, False),
    ("*", "tags.*", TAGS, True),
    ("*", "team", {"tags": {"team": "y"}}, False),
    ("*", "t*m", {"tags": {"team": "y"}}, False),
    ("*", "disk[0].gb", {"disk": [{"gb": 2, "io": 1}]}, True),
    ("*", "disk[*].gb", {"disk": [{"gb": 2, "io": 2}]}, False),
    ("*", "disk[*].gb", {"disk": [{"gb": 1, "io": 1}, {"gb": 1, "io": 1}]}, False),
    ("*", "disk[*].gb", {"disk": []}, False),
    ("*", 'tags_all["k8s.io/a"]', TAGS, True),
    ("*", 'tags["k8s.io/a"]', TAGS | {"tags_all": TAGS["tags"]}, False),  # a default tag is gone
    ("*", 'disk[gb="2*"]', {"disk": [{"gb": 20, "io": 5}, {"gb": 1, "io": 1}]}, True),
    ("*", 'disk[io="2*"]', {"disk": [{"gb": 20, "io": 5}, {"gb": 1, "io": 1}]}, False),
    ("*.x_group.*", "size", {"size": 2}, True),
    ("x_group.*", "size", {"size": 2}, False),
    ("module.app", "size", {"size": 2}, True),
    ("module.ap", "size", {"size": 2}, False),
    ("module.app.x_group.web", "size", {"size": 2}, True),
    ("module.app.x_group.we_", "size", {"size": 2}, False),
    ("module.app.x_group.w%", "size", {"size": 2}, False),
    ('module.app["a.*"]', "size", {"size": 2}, True),
    (ADDRESS, "size", {"size": 2}, True),
    (ADDRESS.replace("[0]", "[1]"), "size", {"size": 2}, False),
]


def push(backend, serial, changed, source="refresh"):
    values = BEFORE | changed
    group = instance({"tags_all": {"default": "1"} | (values["tags"] or {})} | values, index_key=0)
    document = state(serial, resource("web", group, type="x_group", module='module.app["a.b"]'))
    response = backend.server.client.post(
        backend.path, params={"source": source}, content=json.dumps(document)
    )
    assert response.is_success, response.text


def kinds(backend):
    found = backend.server.call("list_drift", state=backend.name, all=True)
    return [row["drift_kind"] for row in found]


def ignore(backend, address, attribute):
    rule = {"state": backend.name, "address": address, "attribute": attribute}
    return backend.server.call("ignore_drift", **rule, reason="autoscaling")


@pytest.mark.slow
@pytest.mark.parametrize(("address", "attribute", "changed", "is_ignored"), CASES)
def test_patterns(backend, address, attribute, changed, is_ignored):
    push(backend, 1, {}, "import")
    ignore(backend, address, attribute)
    push(backend, 2, changed)
    assert kinds(backend) == ["ignored" if is_ignored else "changed"]


def test_rules_apply_to_open_drift_and_every_reader_agrees(backend):
    server, name = backend.server, backend.name
    query = Path(__file__).parents[2].joinpath("sql/queries/drift_by_state.sql").read_text("utf-8")

    def readers():
        metric = [
            line
            for line in server.client.get("/metrics").text.splitlines()
            if line.startswith("kilolock_state_drift{") and f'"{name}"' in line
        ]
        assert metric
        return (
            bool(server.call("list_drift", state=name)),
            any(float(line.split()[-1]) for line in metric),
            any(name in row for row in server.rows(query)),
            "<h2>Ignored" not in server.client.get("/ui/drift", params={"state": name}).text,
        )

    push(backend, 1, {}, "import")
    push(backend, 2, {"size": 2})
    assert readers() == (True,) * 4
    assert (ignore(backend, "*", "size"), kinds(backend)) == (1, ["ignored"])
    assert readers() == (False,) * 4
    push(backend, 3, {"size": 2, "size_max": 9})
    assert kinds(backend) == ["changed"]
    push(backend, 4, {"size": 3})
    assert kinds(backend) == ["ignored"]
    assert server.call("remove_drift_rule", state=name, address="*", attribute="size") == 1
    assert readers() == (True,) * 4
    assert [kind for kind, _ in backend.events()][-2:] == ["ignore_drift", "remove_drift_rule"]


@pytest.mark.parametrize(
    ("changed", "words"),
    [
        ({"reason": " "}, "needs a reason"),
        ({"address": ""}, "invalid address"),
        ({"address": "x_group"}, "invalid address"),
        ({"address": "x_group.a[b]"}, "invalid address"),
        ({"attribute": "size,tags"}, "invalid attribute"),
        ({"attribute": "tags."}, "invalid attribute"),
        ({"attribute": "x" * 3000}, "2,000 bytes"),
    ],
)
def test_invalid_rules(backend, changed, words):
    push(backend, 1, {}, "import")
    rule = {"state": backend.name, "address": "*", "attribute": "size", "reason": "why"} | changed
    response = backend.server.client.post("/v1/call/ignore_drift", json=rule)
    assert response.status_code == 400, response.text
    assert words in response.text


@pytest.mark.slow
def test_one_grant_must_allow_the_whole_request(newest_cluster):
    grants = [
        {"permissions": ["state:read", "state:write"], "state_prefix": "mine"},
        {"permissions": ["state:read"], "state_prefix": "read"},
        {"permissions": ["outputs:read"], "state_prefix": "outputs"},
    ]
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        guarded = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {guarded.token('admin')}"
        [made] = server.call("create_token", name="several", grants=grants)

        def allowed(name):
            backend = server.backend(name)
            push(backend, 1, {}, "import")
            ignore(backend, "*", "size")
            backend.slice("part", "module.app")
            rule = {"address": "*", "attribute": "size"}
            calls = {
                "list_drift_rules": {},
                "ignore_drift": rule | {"reason": "why"},
                "remove_drift_rule": rule,
                "required_providers": {"slice": "part"},
                "begin_refresh": {"slice": "part"},
            }
            return [
                guarded.request(
                    made["token"], "POST", f"/v1/call/{function}", json={"state": name} | arguments
                ).status_code
                for function, arguments in calls.items()
            ]

        assert allowed("mine") == [200] * 5
        assert allowed("read") == [200] + [403] * 4
        assert allowed("outputs") == [403] * 5


@pytest.mark.variant
@pytest.mark.parametrize("is_other_state", [False, True])
def test_findings_and_rules_follow_a_move(backend, is_other_state):
    server, target = backend.server, backend.name + "-target" * is_other_state
    push(backend, 1, {}, "import")
    ignore(backend, "module.app", "size_max")
    push(backend, 2, TAGS)
    server.call("accept_drift", state=backend.name, addresses=[ADDRESS], reason="agreed")
    push(backend, 3, TAGS | {"size": 2, "size_max": 9})
    elsewhere = {"to_state": target, "create": True} if is_other_state else {}
    moves = [{"address": ADDRESS, "to": "x_group.web"}]
    server.call("move_resources", state=backend.name, moves=moves, apply=True, **elsewhere)

    found = server.call("list_findings", state=target, all=True)
    assert [(row["address"], row["drift_kind"], row["summary"]) for row in found] == [
        ("x_group.web", "changed", "size 1 -> 2"),
        ("x_group.web", "ignored", "size_max 5 -> 9"),
    ]
    rules = server.call("list_drift_rules", state=target)
    assert ("x_group.web", "size_max") in [(rule["address"], rule["attribute"]) for rule in rules]
    accepted = "select address from kl.drift_history where state_name = %(name)s and reason > ''"
    assert server.rows(accepted, name=target) == [("x_group.web",)]
    assert server.rows("select * from kl.verify_state(%(name)s)", name=target) == []
    if is_other_state:
        assert kinds(backend) == []

"""A token or rule has several grants, and one of them must allow each request."""

import json
import uuid
from contextlib import ExitStack
from urllib.parse import unquote

import pytest
from click.testing import CliRunner

from server import commands
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.states.documents import instance, lock_info, remote_state, resource, state

pytestmark = pytest.mark.variant

WRITE = ["state:read", "state:write"]
OUTPUTS = {"vpc": {"value": "vpc-1", "type": "string"}}
NAMES = ("apps/web", "global/dns", "docs/site", "vault/keys")
GRANTS = (
    "--grant=state:read,state:write state-prefix=apps/",
    "--grant=outputs:read state-prefix=global/",
    "--grant=state:view metrics:read state-prefix=docs/",
)


@pytest.fixture(scope="module", params=["main", pytest.param("placed", marks=pytest.mark.slow)])
def guarded(request, newest_cluster):
    """A server with the states NAMES in each of two environments."""
    with ExitStack() as stack:
        database = stack.enter_context(newest_cluster.clone())
        if request.param == "placed":
            url = stack.enter_context(newest_cluster.empty_database()).conninfo("postgres")
            words = ["environment", "place", "default/default", "--database-url", url]
            env = {"KL_DATABASE_URL": database.conninfo("postgres")}
            assert CliRunner().invoke(commands.kld, words, env=env).exit_code == 0
        server = stack.enter_context(running_server(database, KL_AUTH="database"))
        made = Guarded(server)
        server.client.headers["Authorization"] = f"Bearer {made.token('admin')}"
        other = server.call("create_environment", workspace="default", name="other")
        for name in (*NAMES, *(f"{other}/{name}" for name in NAMES)):
            for serial in (1, 2):
                resources = resource("a", instance({"id": str(serial)})), resource("b")
                server.backend(name).post(state(serial, *resources, outputs=OUTPUTS))
        yield made


def create(guarded, *grants):
    return guarded.server.call("create_token", name="several", grants=grants)[0]["token"]


def call(guarded, token, function, **arguments):
    return guarded.request(token, "POST", f"/v1/call/{function}", json=arguments)


def listed(guarded, token):
    """Return the names that the token sees, with `other/` for the second environment."""
    names = [row["name"] for row in call(guarded, token, "list_states").json()]
    return sorted(f"other/{n.split('/', 2)[2]}" if n.startswith("ws_") else n for n in names)


def access(guarded, token, name, **params):
    """Return what a token can do with a state: "write", "read", "outputs" or nothing."""
    path, lock = f"/v1/states/{name}", lock_info("probe")
    response = guarded.request(token, "GET", path, params=params)
    if response.status_code == 403:
        return None
    if guarded.request(token, "LOCK", path, params=params, json=lock).is_success:
        guarded.request(token, "UNLOCK", path, params=params, json=lock).raise_for_status()
        return "write"
    return "read" if response.json()["resources"] else "outputs"


@pytest.mark.parametrize("source", ["token", "rule"])
def test_write_one_prefix_and_read_the_outputs_of_another(guarded, kld, issuer, source):
    name, url = f"ci-{source}", guarded.server.url
    if source == "token":
        token = kld("token", "create", name, *GRANTS)
    else:
        identity = f"--issuer={issuer.url}", f"--audience={url}", "--claim=repository_id=74"
        kld("rule", "create", name, *identity, *GRANTS)
        body = {"rule": name, "id_token": issuer.sign(url, repository_id="74")}
        token = guarded.request("none", "POST", "/v1/token", json=body).json()["token"]
    assert [access(guarded, token, each) for each in NAMES] == ["write", "outputs", None, None]
    assert guarded.request(token, "GET", "/v1/states/apps/web").json()["resources"]
    assert guarded.request(token, "GET", "/v1/states/global/dns").json()["outputs"] == OUTPUTS
    old = [guarded.request(token, "GET", f"/v1/states/{each}?version=v1") for each in NAMES[:2]]
    assert [each.status_code for each in old] == [200, 403]
    assert listed(guarded, token) == ["apps/web", "docs/site", "other/apps/web", "other/docs/site"]
    cookie = {"Cookie": f"kilolock_token={token}"}
    for path in ("/ui", "/metrics"):
        text = unquote(guarded.request(token, "GET", path, headers=cookie).text)
        assert [each for each in NAMES if each in text] == ["apps/web", "docs/site"], path

    assert "state:read,state:write  apps/  +  " in kld(source, "list")
    (row,) = [row for row in json.loads(kld(source, "list", "--json")) if row["name"] == name]
    assert [grant["state_prefix"] for grant in row["grants"]] == ["apps/", "global/", "docs/"]
    assert row["state_prefix"] is None
    assert row["permissions"] == [*WRITE, "outputs:read", "state:view", "metrics:read"]


def test_repeated_limits_all_count(guarded, kld):
    def token(*options):
        return kld("token", "create", "repeated", "--permission=state:read", *options)

    prefixes = "--state-prefix=apps/", "--state-prefix=docs/"
    found = listed(guarded, token(*prefixes, "--environment=default/default"))
    assert found == ["apps/web", "docs/site"]
    both = token("--environment=default/other", "--environment=default/default", prefixes[0])
    assert listed(guarded, both) == ["apps/web", "other/apps/web"]
    assert "the state prefix is empty" in token(prefixes[0], "--state-prefix=")


def test_a_prefix_belongs_to_the_environment_of_its_grant(guarded):
    token = create(
        guarded,
        {"permissions": WRITE, "environment": "default/default", "state_prefix": "apps/"},
        {"permissions": WRITE, "environment": "default/other", "state_prefix": "vault/"},
    )
    assert listed(guarded, token) == ["apps/web", "other/vault/keys"]
    assert access(guarded, token, "vault/keys") is None
    for name in NAMES:
        guarded.server.call("set_tag", state=name, tag="event")
    conn = guarded.server.kl_server
    with conn.transaction():
        conn.execute("select set_config('kl.token', %s, true)", (token,))
        for view in ("resources", "events"):
            names = conn.execute(f"select distinct state_name from kl.{view}").fetchall()
            assert {("apps/web",)} <= set(names) <= {("apps/web",), ("vault/keys",)}
        assert conn.execute("select count(*) from kl.resources").fetchone() == (4,)


def test_readers_are_listed_as_far_as_the_grants_reach(guarded):
    block = "data.terraform_remote_state.dns"
    reads = [{"block": block, "instances": {block: "global/dns"}, "outputs": ["vpc"]}]
    for name in ("apps/web", "vault/keys"):
        guarded.server.call("record_state_reads", state=name, reads=reads)
    view = [{"permissions": ["state:view"], "state_prefix": each} for each in ("global/", "apps/")]
    token = create(guarded, *view, {"permissions": ["outputs:read"]})
    rows = call(guarded, token, "output_consumers", state="global/dns").json()
    assert [(row["state"], row["outputs"]) for row in rows] == [("apps/web", ["vpc"])]


def test_grants_do_not_add_up_to_an_administrator(guarded):
    token = create(
        guarded, {"permissions": ["admin"], "state_prefix": "vault/"}, {"permissions": WRITE}
    )
    assert call(guarded, token, "create_token", name="x", permissions=WRITE).status_code == 403
    for function in ("list_rules", "require_query"):
        assert call(guarded, token, function).status_code == 403
    for name, status in (("vault/keys", 200), ("apps/web", 403)):
        assert (
            call(guarded, token, "reveal", state=name, address="output.vpc").status_code == status
        )
        document = guarded.server.backend(name).get().json()
        sent = guarded.request(token, "POST", f"/v1/states/{name}?source=apply", json=document)
        assert sent.status_code == status


@pytest.mark.parametrize("limit", [{}, {"slice": "a"}])
def test_a_move_never_makes_a_resource_readable(guarded, limit):
    source, target = (guarded.server.backend(f"{each}/{uuid.uuid4()}") for each in ("from", "to"))
    source.post(state(1, resource("secret"), resource("other")))
    target.post(state(1, resource("b")))
    target.slice("a", "terraform_data.a")

    def move(address, to, *grants):
        token = create(guarded, {"permissions": ["state:view", "state:write"]}, *grants)
        moves = [{"address": f"terraform_data.{address}", "to": f"terraform_data.{to}"}]
        arguments = {"state": source.name, "to_state": target.name, "moves": moves, "apply": True}
        return call(guarded, token, "move_resources", **arguments).status_code

    reads = {"permissions": ["state:read"], "state_prefix": "to/"} | limit
    assert move("secret", "a", reads) == 403
    assert move("secret", "a", reads, {"permissions": WRITE, "state_prefix": "from/"}) == 200
    assert move("other", "c") == 200, "the token can read neither state"


def test_grants_for_slices(guarded, kld):
    backend = guarded.server.backend(f"sliced/{uuid.uuid4()}")
    resources = [resource(name, instance(index_key=0)) for name in "abc"]
    backend.post(state(1, *resources, outputs=OUTPUTS))
    for name in "abc":
        backend.slice(name, f"terraform_data.{name}")
    grants = "--grant=state:read,state:write slice=a slice=b slice=t", "--grant=outputs:read"
    token = kld("token", "create", "team", *grants, "--grant=admin state-prefix=apps/")
    scope = {"slice": "t", "writes": ["terraform_data.c"], "permanent": False}
    guarded.server.call("create_slice", state=backend.name, **scope)
    found = [access(guarded, token, backend.name, slice=name) for name in "abct"]
    found.append(access(guarded, token, backend.name))
    assert found == ["write", "write", "outputs", "outputs", "outputs"]
    slices = call(guarded, token, "list_slices", state=backend.name).json()
    assert [row["slice"] for row in slices] == ["a", "b"]
    assert call(guarded, token, "slice_access", state=backend.name, slice="b").json()["limited"]
    assert listed(guarded, token) == ["apps/web", "other/apps/web"]

    document = backend.slice("a").get().json()
    document["resources"].append(resource("c", instance(index_key=1)))
    sent = guarded.request(token, "POST", f"{backend.path}?slice=a", json=document | {"serial": 9})
    assert sent.json()["error"] == "outside_slice"


def test_an_expired_token_finishes_only_where_it_may_write(guarded):
    backend = guarded.server.backend(f"late/{uuid.uuid4()}")
    grants = {"permissions": ["state:read"]}, {"permissions": WRITE, "state_prefix": "late/"}
    (made,) = guarded.server.call("create_token", name="late", grants=grants)
    token, lock = made["token"], lock_info("a")
    assert guarded.request(token, "LOCK", backend.path, json=lock).is_success
    expire = "update kl_internal.tokens set expires_at = now() where id = %(id)s returning 1"
    guarded.server.rows(expire, id=made["token_id"])
    assert guarded.request(token, "GET", "/v1/states/apps/web").is_client_error
    assert guarded.request(token, "POST", f"{backend.path}?ID=a", json=state(1)).is_success
    assert guarded.request(token, "UNLOCK", backend.path, json=lock).is_success
    assert guarded.request(token, "GET", backend.path).status_code == 401


def test_a_mistake_never_widens_a_grant(guarded, kld):
    before, read = len(guarded.server.call("list_tokens")), {"permissions": ["state:read"]}
    for arguments in (
        {"grants": []},
        {"grants": read},
        {"grants": ["state:read"]},
        {"grants": [{"state_prefix": "a"}]},
        {"grants": [{"permissions": "admin"}]},
        {"grants": [{"permissions": [["admin"]]}]},
        {"grants": [read | {"prefix": "a"}]},
        {"grants": [read | {"environment_id": str(uuid.uuid4())}]},
        {"grants": [read | {"state_prefix": ""}]},
        {"grants": [read | {"state_prefix": ["a"]}]},
        {"grants": [read | {"environment": ""}]},
        {"grants": [read, {"permissions": ["admin"], "slice": "a"}]},
        {"grants": [read], "state_prefix": "a"},
    ):
        body = arguments | {"name": "x"}
        response = guarded.server.client.post("/v1/call/create_token", json=body)
        assert response.status_code in (400, 404), arguments
    for options, message in (
        (["--grant=state:read apps/"], "'apps/' is not one of"),
        (["--grant=state:read prefix=apps/"], "is not environment, state-prefix or slice"),
        (["--grant=state:read state-prefix='a"], "No closing quotation"),
        (["--grant=state:read state-prefix="], "the state prefix is empty"),
        (["--grant="], "a token needs permissions"),
        (["--grant=state:read", "--state-prefix=apps/"], "put all permissions and limits"),
        ([], "Missing option"),
    ):
        assert message in kld("token", "create", "x", *options)
    assert len(guarded.server.call("list_tokens")) == before


@pytest.mark.costly
def test_grants_and_reads_outlast_a_restore_and_a_move(newest_cluster, tmp_path):
    def kld(database, *words):
        env = {"KL_DATABASE_URL": database.conninfo("postgres")}
        done = CliRunner().invoke(commands.kld, words, env=env)
        assert done.exit_code == 0, done.output
        return done.output.splitlines()[0]

    def check(database):
        with running_server(database, KL_AUTH="database") as server:
            guarded = Guarded(server)
            assert [access(guarded, token, each) for each in NAMES] == expected
            rows = call(guarded, token, "output_consumers", state="docs/site").json()
            assert [(row["state"], row["outputs"]) for row in rows] == [("apps/web", ["vpc"])]

    block, expected = "data.terraform_remote_state.a", ["write", "outputs", None, None]
    reads = [{"block": block, "instances": {block: "docs/site"}, "outputs": ["vpc"]}]
    with ExitStack() as stack:
        first = stack.enter_context(newest_cluster.clone())
        restored, away = (stack.enter_context(newest_cluster.empty_database()) for _ in range(2))
        with running_server(first) as server:
            for name in NAMES:
                server.backend(name).post(state(1, resource("a"), outputs=OUTPUTS))
                server.call("record_state_reads", state=name, reads=reads * (name != "docs/site"))
        limited = (f"{grant} environment=default/default" for grant in GRANTS)
        token = kld(first, "token", "create", "ci", *limited)
        kld(first, "backup", str(tmp_path / "all.dump"))
        kld(restored, "restore", str(tmp_path / "all.dump"))
        with restored.connect("postgres") as conn:
            conn.execute("select kl.release_manual_locks()")
        check(restored)
        for target in (["--database-url", away.conninfo("postgres")], []):
            kld(restored, "environment", "place", "default/default", *target)
            check(restored)


def test_repeated_scopes_all_count(guarded, kld):
    usual = "--issuer=https://login.example.com --client-id=kl --claim=a=b --permission=state:view"
    kld("rule", "create", "staff", *usual.split(), "--scopes=openid email", "--scopes=groups")
    scopes = {row["name"]: row["scopes"] for row in guarded.server.call("list_rules")}
    assert scopes["staff"] == "openid email groups"


def test_a_token_learns_only_whether_a_hidden_state_reads_its_own(guarded):
    token = create(guarded, {"permissions": ["state:read"], "state_prefix": "global/"})
    own = "global/unread"
    guarded.server.backend(own).post(state(1))
    reader = guarded.server.backend("hidden/reader")

    def is_read():
        return call(guarded, token, "has_hidden_readers", state=own).json()

    assert is_read() is False
    reader.post(state(1, remote_state(own), resource()))
    assert is_read() is True
    assert call(guarded, token, "output_consumers", state=own).json() == []
    assert call(guarded, token, "has_hidden_readers", state=reader.name).is_error
    assert guarded.server.call("has_hidden_readers", state=own) is False

    conn = guarded.server.kl_server
    with conn.transaction():
        conn.execute("select set_config('kl.token', %s, true)", (token,))
        conn.execute("select kl.has_hidden_readers(%s)", (own,))
        assert (reader.name,) not in conn.execute("select state_name from kl.states").fetchall()

    reader.post(state(2, remote_state(own)))
    assert is_read() is False
    for name in (own, reader.name):
        guarded.server.call("delete_state", state=name)

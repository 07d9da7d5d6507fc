"""A CI job exchanges its identity token, and history shows what was proven."""

import json
import uuid

import httpx
import jwt
import pytest

from pyengine.network.pkce import challenge_of
from tests.support.network.identity import Issuer, running_issuer
from tests.support.servers.service import running_server
from tests.support.states.documents import resource, state

SHA = "4f1c2d9e" * 5
MAIN = {"repository_id": "74", "ref": "refs/heads/main"}
JOB = MAIN | {"actor": "ann", "sha": SHA, "run_id": "812"}
WRITE = ["state:read", "state:write"]


def create_rule(guarded, source, **options):
    name, server = uuid.uuid4().hex[:8], guarded.server
    usual = {"issuer": source.url, "audience": server.url, "claims": MAIN, "permissions": WRITE}
    server.call("create_rule", name=name, **usual | options)
    return name


def exchange(guarded, rule, id_token):
    return guarded.request("none", "POST", "/v1/token", json={"rule": rule, "id_token": id_token})


def token_for(guarded, issuer, rule, **claims):
    response = exchange(guarded, rule, issuer.sign(guarded.server.url, **JOB | claims))
    assert response.status_code == 200, response.text
    return response.json()["token"]


def is_valid(guarded, token):
    return guarded.request(token, "POST", "/v1/call/list_states").is_success


def test_a_pull_request_reads_and_only_main_writes(guarded, issuer, kld, kl, monkeypatch):
    url, backend = guarded.server.url, guarded.server.backend("ci/app")
    usual = f"--issuer {issuer.url} --audience {url} --claim repository_id=74 --state-prefix ci/"
    kld(*f"rule create plan {usual} --permission state:read".split())
    more = "--claim ref=refs/heads/main --permission state:read --permission state:write"
    kld(*f"rule create apply {usual} {more}".split())
    assert f"plan  jobs  {issuer.url}  repository_id=74" in kld("rule", "list")
    assert "id-token: write" in kl("token", url, "plan").err

    def run_job(rule, **claims):
        for name, value in issuer.github_env(**JOB | claims).items():
            monkeypatch.setenv(name, value)
        return kl("token", f"{url}/", rule)

    refused = run_job("apply", ref="refs/pull/7/merge")
    assert refused.code == "forbidden"
    assert 'ref is "refs/pull/7/merge"' in refused.err
    assert run_job("plan", repository_id="75").code == "forbidden"
    (reader,), (writer,) = run_job("plan", ref="refs/pull/7/merge").lines, run_job("apply").lines
    upload = {"json": state(1, resource()), "headers": {"Kilolock-Actor": "nobody@vm"}}
    assert guarded.request(reader, "POST", backend.path, **upload).status_code == 403
    assert guarded.request(writer, "POST", "/v1/states/prod", **upload).status_code == 403
    assert guarded.request(writer, "POST", backend.path, **upload).status_code == 200
    assert guarded.request(reader, "GET", backend.path).status_code == 200
    assert guarded.server.call("state_history", state=backend.name)[0]["actor"] == "ann"


def test_history_marks_only_what_is_proven(guarded, issuer, kl, monkeypatch):
    rule, backend = create_rule(guarded, issuer), guarded.server.backend()
    token = token_for(guarded, issuer, rule)
    claimed = {"Kilolock-Actor": "bob*%E2%9C%93"}
    guarded.request(token, "POST", backend.path, json=state(1, resource()), headers=claimed)
    backend.request("POST", json=state(2), headers=claimed)
    # As in a database from before versions had an identity.
    guarded.server.rows(
        "update kl_internal.state_versions set identity = null"
        " where state_id = kl.state_id(%(name)s) and version_no = 2 returning 1",
        name=backend.name,
    )
    monkeypatch.setenv("KL_TOKEN", token)
    printed = kl("history", "-state-url", backend.address).out.decode()
    assert f"ann*, token {rule}, commit 4f1c2d9*, run 812*" in printed
    assert "bob?✓, token root " in printed
    cookie = {"Cookie": f"kilolock_token={token}"}
    for view in ("history?", "changes?to=v1&"):
        page = guarded.server.client.get(f"/ui/{view}name={backend.name}", headers=cookie).text
        assert page.count("✓</abbr>") == 3
        assert f"token {rule} · commit <code>{SHA[:12]}" in page


def test_an_entra_user_has_a_proven_id_and_an_unproven_name(guarded, issuer, kl, kld, monkeypatch):
    rule, backend, oid = create_rule(guarded, issuer), guarded.server.backend(), str(uuid.uuid4())
    claims = MAIN | {"sub": "opaque", "oid": oid, "preferred_username": "ann*@example.com"}
    token = exchange(guarded, rule, issuer.sign(guarded.server.url, **claims)).json()["token"]
    guarded.request(token, "POST", backend.path, json=state(1, resource()))
    (version,) = guarded.server.call("state_history", state=backend.name)
    assert (version["actor"], version["proven"]) == (oid, ["person_id"])
    monkeypatch.setenv("KL_TOKEN", token)
    printed = kl("history", "-state-url", backend.address).out.decode()
    assert f"ann?@example.com, ID {oid}*, token {rule}" in printed
    cookie = {"Cookie": f"kilolock_token={token}"}
    page = guarded.server.client.get(f"/ui/history?name={backend.name}", headers=cookie).text
    assert f'ann*@example.com<span class="q"> · ID <code>{oid}</code> <abbr' in page
    assert f"for {oid} (unproven: ann*@example.com)" in kld("token", "list")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", None])
def test_gitlab_and_token_files(guarded, issuer, kl, monkeypatch, tmp_path, encoding):
    rule = create_rule(guarded, issuer, claims={"project_id": "20", "groups_direct": "ops"})
    claims = {"project_id": "20", "groups_direct": ["dev", "ops"], "user_login": "bob"}
    id_token = issuer.sign(guarded.server.url, **claims, job_id="302")
    (tmp_path / "token").write_text(f"{id_token}\r\n", encoding or "ascii")
    monkeypatch.setenv("KL_ID_TOKEN", "overridden" if encoding else id_token)
    words = ["-id-token-file=token"] if encoding else []
    (token,) = kl("token", guarded.server.url, rule, *words).lines
    assert is_valid(guarded, token)
    identity = guarded.server.call("list_tokens")[-1]["identity"]
    assert (identity["person"], identity["ci_run"]) == ("bob", "302")


@pytest.mark.variant
def test_invalid_identity_tokens(guarded, issuer):
    rule, url = create_rule(guarded, issuer), guarded.server.url
    claims, header = issuer.claims(url, **JOB), {"kid": issuer.key_id}
    public_as_secret = jwt.PyJWK({"kty": "oct", "k": issuer.key_set()["keys"][0]["n"]}, "HS256")
    before = len(guarded.server.call("list_tokens"))
    for id_token, reason in (
        (issuer.sign(url, **JOB, iss=f"{issuer.url}/other"), "issuer"),
        (issuer.sign(f"{url}/other", **JOB), "udience"),
        (issuer.sign(None, **JOB), "aud"),
        (issuer.sign(url, **JOB, exp=1), "expired"),
        (issuer.sign(url, **JOB, exp=None), "exp"),
        (issuer.sign(url, **JOB, nbf=2**40), "not yet valid"),
        (jwt.encode(claims, None, "none", header), "algorithm"),
        (jwt.encode(claims, public_as_secret, "HS256", header), "algorithm"),
        (jwt.encode(claims, issuer.signing_key("PS256"), "PS256", header), "no known key"),
        (jwt.encode(claims, Issuer(issuer.url).signing_key("RS256"), "RS256", header), "Signature"),
        ("", "segments"),
        ("é.\0.x", "nvalid"),
    ):
        response = exchange(guarded, rule, id_token)
        assert response.status_code == 401, response.text
        assert reason in response.json()["message"]
    for wrong in (None, "refs/heads/main2", {"refs/heads/main": "x"}, []):
        assert exchange(guarded, rule, issuer.sign(url, **JOB | {"ref": wrong})).status_code == 403
    for other in ("none\0", create_rule(guarded, issuer, scopes="openid")):
        assert exchange(guarded, other, issuer.sign(url, **JOB)).status_code == 400
    assert exchange(guarded, rule, "x" * 70_000).status_code == 413
    assert len(guarded.server.call("list_tokens")) == before
    assert not any("other" in path for path in issuer.requests)


@pytest.mark.costly
def test_key_rotation_and_an_outage(guarded):
    url = guarded.server.url
    with running_issuer() as issuer:
        rule, old = create_rule(guarded, issuer), issuer.sign(url, **JOB)
        pasted = create_rule(guarded, issuer, keys=issuer.key_set())
        assert exchange(guarded, pasted, old).is_success
        assert issuer.requests == []
        assert exchange(guarded, rule, old).is_success
        issuer.rotate()
        new, issuer.is_down = issuer.sign(url, **JOB), True
        assert exchange(guarded, rule, new).status_code == 503
        assert exchange(guarded, rule, old).is_success
        issuer.is_down = False
        assert exchange(guarded, rule, new).is_success
        assert exchange(guarded, rule, old).status_code == 401
        assert exchange(guarded, pasted, new).status_code == 401


@pytest.mark.parametrize(
    "wrong",
    [
        {"claims": {}},
        {"claims": {"aud": "x"}},
        {"claims": {"groups": []}},
        {"claims": {"ref": ""}},
        {"claims": "ref"},
        {"issuer": "http://localhost.example"},
        {"audience": ""},
        {"lifetime": None},
        {"lifetime": "1 year"},
        {"keys": {}},
        {"keys": {"keys": [{"kty": "rsa"}]}},
        {"keys": {"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}},
        {"scopes": "email"},
        {"state_prefix": ""},
        {"slice": ""},
        {"slice": "net", "permissions": ["admin"]},
    ],
    ids=json.dumps,
)
def test_unsafe_rules_are_refused(guarded, issuer, wrong):
    with pytest.raises(AssertionError, match="invalid_request"):
        create_rule(guarded, issuer, **wrong)


def test_no_client_can_supply_claims_or_read_a_client_secret(guarded, issuer):
    server, rule = guarded.server, create_rule(guarded, issuer)
    create_rule(guarded, issuer, scopes="openid", client_secret="planted")
    claims = issuer.claims(server.url, **JOB)
    for path, body in (
        ("call/exchange_token", {"rule": rule, "claims": claims}),
        ("call/identity_providers", {}),
        ("query", {"sql": "select kl.identity_providers()"}),
        ("query", {"sql": f"select kl.exchange_token('{rule}', '{json.dumps(claims)}')"}),
    ):
        assert server.client.post(f"/v1/{path}", json=body).status_code in (400, 403)
    assert "planted" not in str((server.call("list_rules"), server.rows("table kl.events")))


def test_deleting_a_rule_revokes_its_tokens(guarded, issuer, kld):
    for words in ([], ["--keep-tokens"]):
        rule = create_rule(guarded, issuer)
        token, namesake = token_for(guarded, issuer, rule), guarded.token("state:read", name=rule)
        assert kld("rule", "delete", rule, *words) == f"deleted rule {rule}"
        assert is_valid(guarded, token) == bool(words)
        assert is_valid(guarded, namesake)
        assert exchange(guarded, rule, issuer.sign(guarded.server.url, **JOB)).status_code == 400


def test_expired_tokens_are_deleted_and_history_stays(guarded, issuer):
    server, rule = guarded.server, create_rule(guarded, issuer)
    token, backend = token_for(guarded, issuer, rule), server.backend()
    guarded.request(token, "POST", backend.path, json=state())
    for age, is_kept in (("12 hours", True), ("25 hours", False)):
        server.rows(
            "update kl_internal.tokens set expires_at = now() - %(age)s::interval"
            " where name = %(rule)s returning 1",
            age=age,
            rule=rule,
        )
        assert not is_valid(guarded, token)
        token_for(guarded, issuer, create_rule(guarded, issuer))
        assert (rule in [each["name"] for each in server.call("list_tokens")]) == is_kept
    (author,) = server.call("version_author", state=backend.name)
    assert (author["token_name"], author["git_commit"]) == (rule, SHA)


@pytest.mark.slow
def test_a_code_is_bound_to_its_verifier_client_and_person(guarded, issuer):
    rule = create_rule(guarded, issuer, audience="ui", scopes="openid", claims={"groups": "staff"})

    def redeem(server, **wrong):
        code = issuer.sign("ui", **{"sub": "person", "nonce": challenge_of("mine")} | wrong)
        body = {"rule": rule, "code": code, "code_verifier": "mine"}
        return server.client.post("/v1/token", json=body)

    assert "--public-url" in redeem(guarded.server).text
    env = {"KL_AUTH": "database", "KL_PUBLIC_URL": guarded.server.url}
    with running_server(guarded.server.database, **env) as server:
        for claim in ("nonce", "azp", "sub"):
            assert redeem(server, **{claim: "other"}).status_code == 401
        assert redeem(server).is_success
    assert guarded.server.call("list_tokens")[-1]["identity"]["person"] == "person"


def test_a_server_without_tokens_says_so(service):
    response = httpx.post(f"{service.url}/v1/token", json={"rule": "a", "id_token": "b"})
    assert "--auth database" in response.json()["message"]


@pytest.mark.costly
def test_an_environment_in_another_database(guarded, issuer, kld, newest_cluster):
    server = guarded.server
    kld("workspace", "create", "acme")
    backend = server.backend(kld("environment", "create", "acme", "far") + "/app")
    backend.post(state(1, resource("a"), resource("b")))
    part = backend.slice("a", "terraform_data.a")
    rule = create_rule(guarded, issuer, environment="acme/far", slice="a")
    with newest_cluster.empty_database() as far:
        kld("environment", "place", "acme/far", "--database-url", far.conninfo("postgres"))
        token = token_for(guarded, issuer, rule, actor='a "b", (c)\\')
        assert guarded.request(token, "GET", backend.path).status_code == 403
        emptied = part.get().json() | {"serial": 9, "resources": []}
        assert guarded.request(token, "POST", part.address, json=emptied).is_success
        viewer, body = guarded.token("state:view"), {"state": backend.name}
        history = guarded.request(viewer, "POST", "/v1/call/state_history", json=body).json()
        assert [change["token_name"] for change in history] == [rule, "root"]
        assert history[0]["person"] == 'a "b", (c)\\'
        assert guarded.request(viewer, "GET", backend.path).status_code == 403
        with far.connect("kl_server") as conn:  # as a foreign server of release 0.1 connects
            conn.execute("set kl.caller = '(kl_analyst,{state:read},,)'")
            assert conn.execute("select version_no from kl.states").fetchall() == [(2,)]
        assert "states moved: 1" in kld("environment", "place", "acme/far")


@pytest.mark.parametrize(("verified", "status"), [(True, 200), (False, 403), (None, 403)])
def test_a_rule_matches_only_a_verified_email(guarded, issuer, verified, status):
    claims = {"email": "ann@example.com"}
    id_token = issuer.sign(guarded.server.url, email_verified=verified, **claims)
    response = exchange(guarded, create_rule(guarded, issuer, claims=claims), id_token)
    assert response.status_code == status

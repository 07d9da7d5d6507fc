"""One sign-in gives the permissions of all of a person's teams, and identifies that person."""

import getpass
import socket
import subprocess
import uuid

import pytest

from pyengine.client.connections import sign_in_expiry
from pyengine.settings import trust
from tests.support.modules.terraform import Terraform, programs
from tests.support.states.documents import resource, state
from tests.support.teams.monorepo import Monorepo

pytestmark = pytest.mark.variant

ANN, BOB = "ann@example.com", "bob@example.com"
GRANTS = (
    "--grant=state:read,state:write state-prefix=shop/ claim=groups=shop",
    "--grant=state:read,state:write state-prefix=net/ claim=groups=net",
    "--grant=state:read,state:write state-prefix=both/ claim=groups=shop claim=groups=net",
    f"--grant=state:read state-prefix=ann/ claim=email={ANN}",
)
DEFAULT_ACTOR = {"Kilolock-Default-Actor": "true"}


class Company:
    """A rule with a grant for each team."""

    def __init__(self, guarded, issuer):
        self.guarded, self.issuer, self.rule = guarded, issuer, uuid.uuid4().hex

    def exchange(self, email, teams, **claims):
        usual = {"email": email, "email_verified": True, "groups": ["staff", *teams]}
        id_token = self.issuer.sign(self.guarded.server.url, **usual | claims)
        body = {"rule": self.rule, "id_token": id_token}
        return self.guarded.request("none", "POST", "/v1/token", json=body)

    def sign_in(self, email, teams=("shop",), **claims):
        return self.exchange(email, teams, **claims).raise_for_status().json()["token"]

    def call(self, token, function, headers=DEFAULT_ACTOR, **arguments):
        path = f"/v1/call/{function}"
        return self.guarded.request(token, "POST", path, json=arguments, headers=headers)


@pytest.fixture
def company(guarded, issuer, kld):
    made = Company(guarded, issuer)
    provider = ("--issuer", issuer.url, "--audience", guarded.server.url)
    said = kld("rule", "create", made.rule, *provider, "--claim=groups=staff", *GRANTS)
    assert said == f"created rule {made.rule}"
    return made


@pytest.fixture
def shop(guarded):
    backend = guarded.server.backend(f"shop/{uuid.uuid4()}")
    backend.post(state(1, resource("a"))).raise_for_status()
    return backend


def test_members_of_no_one_and_two_teams(guarded, company):
    for teams in ([], ["shopping"]):
        refused = company.exchange(BOB, teams)
        assert refused.status_code == 403
        assert "has no grant for this identity" in refused.text
        assert "shop" not in refused.text

    allowed = {("shop",): {"shop"}, ("net",): {"net"}, ("shop", "net"): {"shop", "net", "both"}}
    for teams, prefixes in allowed.items():
        token = company.sign_in(BOB, teams)
        for prefix in ("shop", "net", "both", "shopping", "ann"):
            backend = guarded.server.backend(f"{prefix}/{uuid.uuid4()}")
            backend.post(state(1)).raise_for_status()
            read = guarded.request(token, "GET", backend.path)
            write = guarded.request(token, "POST", backend.path, json=state(2))
            expected = 200 if prefix in prefixes else 403
            assert (read.status_code, write.status_code) == (expected, expected), (teams, prefix)
        listed = company.call(token, "list_states").json()
        assert {row["name"].partition("/")[0] for row in listed} == prefixes


def test_a_condition_on_an_email_address_needs_a_verified_one(company):
    assert company.exchange(ANN, []).status_code == 200
    assert company.exchange(ANN, [], email_verified=False).status_code == 403


def test_the_listing_and_the_audit_trail_show_the_conditions(guarded, company, kld):
    assert "both/  claim=groups=shop  claim=groups=net" in kld("rule", "list")
    company.sign_in(BOB, ["net"])
    query = "select kind, detail -> 'grants' from kl.events where detail ->> 'name' = %(rule)s"
    events = dict(guarded.server.rows(query, rule=company.rule))
    assert events["create_rule"][0]["claims"] == {"groups": "shop"}
    assert [grant["claims"] for grant in events["exchange_token"]] == [{"groups": "net"}]


@pytest.mark.parametrize("claims", [None, {}, "a=b", {"a": ""}, {"a": []}, {"a": 1}, {"a": [[]]}])
def test_a_malformed_condition_is_refused(guarded, issuer, claims):
    rule = {"name": "bad", "issuer": issuer.url, "audience": "a", "claims": {"a": "b"}}
    rule["grants"] = [{"permissions": ["admin"], "claims": claims}]
    response = guarded.server.client.post("/v1/call/create_rule", json=rule)
    assert "the claims of a grant must be" in response.text


def test_a_stored_token_has_no_conditions(kld):
    assert "only the grant of a rule" in kld("token", "create", "x", GRANTS[0])
    assert "use claim=NAME=VALUE" in kld("token", "create", "x", "--grant=admin claim=groups")


def test_revoking_a_person_ends_their_sign_ins_but_no_job(company, kld):
    eve = "eve@example.com"
    own = [company.sign_in(eve), company.sign_in(eve, ["net"])]
    others = [
        company.sign_in("eve@example.org"),
        company.sign_in(eve, run_id="7"),
        company.sign_in(None, actor=eve),
        company.sign_in(None, sub=eve),
    ]
    assert kld("token", "revoke", eve).count("revoked ") == 2
    assert {company.call(token, "list_states").status_code for token in own} == {401}
    assert {company.call(token, "list_states").status_code for token in others} == {200}
    assert "no such token or sign-in" in kld("token", "revoke", eve)
    assert f"for {eve}, in a CI job" in kld("token", "list")


def test_kl_token_prints_no_expired_token(guarded, company, kl):
    url, token = guarded.server.url, company.sign_in(ANN)
    trust.save_token(url, token)
    done = kl("token", url)
    assert (done.lines, done.err) == ([token], "")

    expire = "update kl_internal.tokens set expires_at = now() where name = %(rule)s returning 1"
    guarded.server.rows(expire, rule=company.rule)
    done = kl("token", url)
    assert done.code == "unauthenticated"
    assert "sign in again" in done.err


@pytest.mark.parametrize(("year", "is_expired"), [(2020, True), (2999, False)])
def test_kl_token_knows_the_expiry_during_an_outage(kl, year, is_expired):
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{not_listening.getsockname()[1]}"
        trust.save_token(url, "kl_first")
        sign_in_expiry.remember(url, "kl_first", f"{year}-01-02T22:22:07.73252+00:00")
        done = kl("token", url)
        assert ("your sign-in has expired" in done.err) is is_expired
        assert ("kl_first" in done.lines) is not is_expired

        trust.save_token(url, "kl_second")  # as an older kl signs in
        done = kl("token", url)
        assert done.lines == ["kl_second"]
        assert "cannot check whether your sign-in is still valid" in done.err


@pytest.mark.parametrize("headers", [DEFAULT_ACTOR, {}], ids=["person", "older client"])
def test_persons_decide_only_if_both_runs_have_one(guarded, company, shop, headers):
    ann, objects = company.sign_in(ANN), [{"address": "terraform_data.b"}]
    run = {"state": shop.name, "apply_id": str(uuid.uuid4())}
    company.call(
        ann, "begin_scoped_apply", headers, **run, lane="full-trunk-fallback", slice="",
        actor="root@one", objects=objects, git_commit="1" * 40,
    ).raise_for_status()  # fmt: skip
    guarded.request(ann, "POST", shop.path, json=state(2, resource("a"), resource("b")))
    company.call(ann, "finish_scoped_apply", **run, status="committed").raise_for_status()

    def is_own(token, actor="root@two", **options):
        arguments = {"state": shop.name, "objects": objects, "actor": actor}
        return company.call(token, "last_runs", **arguments, **options).json()[0]["is_own"]

    by_person = bool(headers)
    assert is_own(company.sign_in(ANN), "ubuntu@two") is by_person
    assert is_own(company.sign_in(BOB)) is not by_person
    assert is_own(company.sign_in("ann@example.org")) is not by_person
    assert is_own(company.sign_in(BOB), headers={})
    assert is_own(company.sign_in(BOB, run_id="7"))
    assert is_own(guarded.token("state:read")) is not by_person

    query = "select actor, person from kl.apply_runs where state_name = %(name)s"
    assert guarded.server.rows(query, name=shop.name) == [("root@one", ANN)]
    for path in ("/ui/runs", f"/ui/runs?id={run['apply_id']}"):
        page = guarded.request(ann, "GET", path, headers={"Cookie": f"kilolock_token={ann}"})
        assert f"{ANN} <abbr" in page.text


@pytest.mark.parametrize(
    ("claims", "in_messages", "on_pages"),
    [
        ({}, ANN, f"{ANN} <abbr"),
        ({"email_verified": False, "oid": "7c9e"}, "ann@one (ID 7c9e)", "ann@one, ID 7c9e <abbr"),
    ],
    ids=["address", "opaque ID"],
)
def test_a_colleague_learns_whose_run_it_was(company, shop, claims, in_messages, on_pages):
    guarded, ann = company.guarded, company.sign_in(ANN, **claims)
    objects = [{"address": "terraform_data.b"}]
    plan = {"state": shop.name, "slice": "bobs-plan"}
    guarded.server.call("create_slice", **plan, writes=["terraform_data.b"], permanent=False)

    run = {"state": shop.name, "apply_id": str(uuid.uuid4())}
    company.call(
        ann, "begin_scoped_apply", **run, lane="full-trunk-fallback", slice="", actor="ann@one",
        objects=objects, git_commit="1" * 40,
    ).raise_for_status()  # fmt: skip
    guarded.request(ann, "POST", shop.path, json=state(2, resource("a"), resource("b")))
    company.call(ann, "finish_scoped_apply", **run, status="failed").raise_for_status()

    (last_run,) = guarded.server.call("last_runs", state=shop.name, objects=objects, actor="bob")
    assert last_run["actor"] == in_messages
    causes = guarded.server.call("stale_causes", **plan)
    authors = {(cause["apply_id"], cause["actor"]) for cause in causes}
    assert authors == {(run["apply_id"], in_messages)}
    for path in ("/ui/runs", f"/ui/runs?id={run['apply_id']}", f"/ui/state?name={shop.name}"):
        page = guarded.request(ann, "GET", path, headers={"Cookie": f"kilolock_token={ann}"})
        assert on_pages in page.text, path


def test_two_stored_tokens_are_two_actors(guarded, company, shop):
    ann, bob = (guarded.token("state:read", "state:write") for _ in range(2))
    objects = [{"address": "terraform_data.b"}]
    run = {"state": shop.name, "apply_id": str(uuid.uuid4())}
    company.call(
        ann, "begin_scoped_apply", **run, lane="full-trunk-fallback", slice="", actor="root@one",
        objects=objects, git_commit="1" * 40,
    ).raise_for_status()  # fmt: skip
    guarded.request(ann, "POST", shop.path, json=state(2, resource("a"), resource("b")))
    company.call(ann, "finish_scoped_apply", **run, status="committed").raise_for_status()
    moves = [{"address": "terraform_data.a", "to": "terraform_data.c"}]
    headers = DEFAULT_ACTOR | {"Kilolock-Actor": "root@one"}
    company.call(ann, "move_resources", headers, state=shop.name, moves=moves, apply=True)

    def only_warns(token, actor="root@two", **options):
        caller = {"state": shop.name, "actor": actor, **options}
        (run,) = company.call(token, "last_runs", **caller, objects=objects).json()
        (move,) = company.call(token, "moved_away", **caller, addresses=["terraform_data.a"]).json()
        assert run["actor"].startswith("root@one (token ")
        assert run["only_warns"] == move["only_warns"]
        return run["only_warns"]

    assert only_warns(ann)
    assert not only_warns(ann, "bob@two")  # a team may share one token
    assert not only_warns(bob)
    assert not only_warns(company.sign_in(BOB))
    assert only_warns(bob, headers={})  # he has chosen that actor


def test_a_state_mv_stops_only_other_persons(company, shop):
    moves = [{"address": "terraform_data.a", "to": "terraform_data.b"}]
    company.call(company.sign_in(ANN), "move_resources", state=shop.name, moves=moves, apply=True)

    def only_warns(email, actor):
        arguments = {"state": shop.name, "addresses": ["terraform_data.a"], "actor": actor}
        (move,) = company.call(company.sign_in(email), "moved_away", **arguments).json()
        return move["only_warns"]

    assert only_warns(ANN, "root@one")
    assert not only_warns("ann@example.org", "ann@one")


@pytest.mark.costly
@pytest.mark.skipif("terraform" not in programs(), reason="terraform is not on PATH")
@pytest.mark.parametrize("is_signed_in", [True, False], ids=["sign-ins", "stored tokens"])
def test_two_people_with_one_system_user_do_not_undo_each_other(
    guarded, company, tmp_path, is_signed_in
):
    stored = {email: guarded.token("state:read", "state:write") for email in (ANN, BOB)}
    terraform = Terraform(tmp_path.resolve(), programs()["terraform"])
    repository = Monorepo(terraform, guarded.server.url, f"shop/{uuid.uuid4()}")
    repository.root("app", 'R "a" { input = "old" }')
    repository.write(".gitignore", ".terraform")

    def git(*lines):
        for line in lines:
            command = ["git", "-c", "user.name=t", "-c", "user.email=t@example.com", *line.split()]
            subprocess.run(command, cwd=repository.top, check=True, capture_output=True)

    def apply(email, code=0, **variables):
        token = company.sign_in(email) if is_signed_in else stored[email]
        usual = {"TF_HTTP_USERNAME": "x", "TF_HTTP_PASSWORD": token, "CI": "0"}
        return repository.apply(code=code, **usual | variables)

    git("init -b main", "add .", "commit -m First", "checkout -b ann")
    repository.edit("app/main.tf", "old", "new")
    git("commit -am Edit")
    apply(ANN)
    git("checkout main")
    stopped = apply(BOB, 1)
    assert (f"the work of {ANN}" if is_signed_in else " (token ") in stopped.out + stopped.err
    # A CI job is another actor than Ann, even with her token.
    assert apply(ANN, 1, CI="1").results == {"app": "stopped"}
    assert apply(BOB, KL_ACTOR=getpass.getuser()).results == {"app": "applied"}

    git("merge ann")
    assert apply(BOB).results == {"app": "applied"}
    assert apply(ANN).results == {}

"""The forms in which Keycloak and Entra ID send their claims."""

import uuid

import jwt
import pytest

from pyengine.network.pkce import challenge_of
from tests.support.network.identity import Issuer, running_issuer
from tests.support.servers.service import running_server

TOO_MANY = "has left out the groups, because there are too many"
OVERAGE = {"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {"endpoint": "unused"}}}


def create_rule(guarded, issuer, **options):
    name = uuid.uuid4().hex
    guarded.server.call("create_rule", name=name, issuer=issuer.url, audience="kl", **options)
    return name


def exchange(guarded, issuer, required, given, *, in_grant):
    grant = {"permissions": ["state:view"]}
    if in_grant:
        options = {"claims": {"sub": "job"}, "grants": [grant | {"claims": required}]}
    else:
        options = {"claims": required, "grants": [grant]}
    body = {"rule": create_rule(guarded, issuer, **options), "id_token": issuer.sign("kl", **given)}
    return guarded.server.client.post("/v1/token", json=body)


@pytest.mark.parametrize("in_grant", [False, True])
@pytest.mark.parametrize(
    ("name", "given", "status"),
    [
        ("realm_access.roles", {"realm_access": {"roles": ["a", "ops"]}}, 200),
        ("realm_access.roles", {"realm_access": {"roles": ["a"]}, "roles": ["ops"]}, 403),
        ("realm_access.roles", {"realm_access": "ops"}, 403),
        ("realm_access", {"realm_access": {"ops": "ops"}}, 403),
        ("resource_access.a.b.roles", {"resource_access": {"a.b": {"roles": ["ops"]}}}, 200),
        ("https://example.com/roles", {"https://example.com/roles": ["ops"]}, 200),
        ("a.b", {"a.b": "other", "a": {"b": "ops"}}, 403),
    ],
)
def test_a_nested_claim(guarded, issuer, name, given, status, in_grant):
    response = exchange(guarded, issuer, {name: "ops"}, given, in_grant=in_grant)
    assert response.status_code == status, response.text


@pytest.mark.parametrize("in_grant", [False, True])
@pytest.mark.parametrize(
    ("name", "given", "is_named"),
    [
        ("groups", OVERAGE, True),
        ("groups", {"hasgroups": True}, True),
        ("groups", {}, False),
        ("roles", OVERAGE, False),
    ],
)
def test_a_refusal_names_omitted_groups(guarded, issuer, name, given, is_named, in_grant):
    response = exchange(guarded, issuer, {name: "ops"}, given, in_grant=in_grant)
    assert response.status_code == 403
    assert (TOO_MANY in response.json()["message"]) == is_named


@pytest.mark.variant
def test_the_signature_of_userinfo_is_verified(guarded):
    env = {"KL_AUTH": "database", "KL_PUBLIC_URL": guarded.server.url}
    with running_issuer() as issuer, running_server(guarded.server.database, **env) as server:
        options = {"claims": {"realm_access.roles": "ops"}, "permissions": ["state:view"]}
        rule = create_rule(guarded, issuer, scopes="openid", **options)
        profile = {"sub": "person", "exp": None, "realm_access": {"roles": ["ops"]}}

        def sign_in(userinfo):
            issuer.signed_userinfo = userinfo
            code = issuer.sign("kl", sub="person", nonce=challenge_of("mine"))
            body = {"rule": rule, "code": code, "code_verifier": "mine"}
            return server.client.post("/v1/token", json=body).status_code

        other = Issuer(issuer.url)
        other.key_id = issuer.key_id
        assert sign_in(issuer.sign("kl", **profile)) == 200
        assert sign_in(other.sign("kl", **profile)) == 401
        assert sign_in(jwt.encode(issuer.claims("kl", **profile), None, "none")) == 401
        assert sign_in(issuer.sign("another client", **profile)) == 401
        assert sign_in(issuer.sign("kl", **profile | {"iss": "https://example.com"})) == 401
        assert sign_in(issuer.sign("kl", **profile | {"sub": "another person"})) == 401

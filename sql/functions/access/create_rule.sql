create or replace function kl.create_rule(
    p_name          text,
    p_issuer        text,
    p_audience      text,
    p_claims        jsonb,
    p_permissions   text[] default null,
    p_environment   text default null,
    p_state_prefix  text default null,
    p_slice         text default null,
    p_lifetime      interval default '4 hours',
    p_keys          jsonb default null,
    p_scopes        text default null,
    p_client_secret text default null,
    p_grants        jsonb default null
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_problem text;
    v_grants  jsonb;
begin
    perform kl.require_admin();
    perform kl_internal.require_name(p_name);
    v_grants := kl_internal.build_grants(
        p_grants, p_permissions, p_environment, p_state_prefix, p_slice
    );
    v_problem := case
        when coalesce(p_issuer, '')
            !~ '^(https://[^/?#@\s]+|http://(localhost|127\.0\.0\.1)(:\d+)?)(/[^?#\s]*)?$'
            then 'the issuer must be an https URL, exactly as in the claim iss'
        when coalesce(p_audience, '') = '' then 'a rule needs an audience'
        when jsonb_typeof(p_claims) is distinct from 'object'
            then 'the claims must be an object, such as {"repository_id": "74"}'
        when p_claims - '{iss,aud}'::text[] = '{}'
            then 'a rule needs a claim besides iss and aud, or it admits every user of the issuer'
        when p_claims @? 'strict $.* ? (@.type() != "string" || @ == "")'
            then 'the value of each claim must be a non-empty string'
        when (p_lifetime > '0' and p_lifetime <= '7 days') is not true
            then 'the lifetime must be longer than 0, and at most 7 days'
        when not p_keys @? '$.keys[*].kty ? (@ like_regex "^(RSA|EC|OKP)$")'
            or p_keys @? '$.keys[*] ? (exists (@.d) || exists (@.k))'
            then 'the keys must be a JSON Web Key Set of public keys'
        when p_scopes !~ '(^| )openid( |$)' then 'the scopes must include openid'
        when p_client_secret is not null and p_scopes is null
            then 'only a rule for browser sign-in can have a client secret'
    end;
    if v_problem is not null then
        raise exception using errcode = 'KL001', detail = '{}', message = v_problem;
    end if;
    insert into kl_internal.rules (
        name, issuer, audience, claims, keys, scopes, client_secret, grants, lifetime, created_by
    )
    values (
        p_name, p_issuer, p_audience, p_claims, p_keys, p_scopes, p_client_secret, v_grants,
        p_lifetime, kl_internal.actor()
    )
    on conflict (name) do nothing;
    if not found then
        raise exception using
            errcode = 'KL001', detail = json_build_object('rule', p_name),
            message = format('rule "%s" exists already; delete it first', p_name);
    end if;
    perform kl_internal.record_event(null, 'create_rule', to_json(r))
    from kl.list_rules() as r
    where r.name = p_name;
end;
$$;

comment on function kl.create_rule(
    text, text, text, jsonb, text[], text, text, text, interval, jsonb, text, text, jsonb
) is
'Create a rule that gives a short-lived token to OpenID Connect identities with certain claims.

p_claims: each must equal the identity''s claim, or be in it if that is a list. Permissions, limits
and p_grants are as in kl.create_token. p_keys: a JSON Web Key Set, if the server cannot fetch the
issuer''s. p_scopes: makes it a rule for browser sign-in; p_audience is then the client ID.
A grant can also have "claims", such as {"groups": "shop"}, or {"groups": ["shop", "oncall"]} for
members of both. A token gets only the grants whose claims all match.
Raises: KL001, KL101, KL102, KL206.
Tags: public.';

create or replace function kl.list_rules()
returns table (
    name          text,
    issuer        text,
    audience      text,
    claims        jsonb,
    scopes        text,
    permissions   text[],
    environment   text,
    state_prefix  text,
    slice         text,
    lifetime      interval,
    created_at    timestamptz,
    created_by    text,
    grants        jsonb
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl.require_admin();
    return query
    select
        r.name, r.issuer, r.audience, r.claims, r.scopes, g.permissions, g.environment,
        g.state_prefix, g.slice, r.lifetime, r.created_at, r.created_by, g.grants
    from kl_internal.rules as r
    cross join lateral kl_internal.describe_grants(r.grants) as g
    order by r.name;
end;
$$;

comment on function kl.list_rules() is
'List the OpenID Connect rules, without their client secrets.

scopes: the OpenID Connect scopes for browser sign-in; null in a rule for CI jobs.
Permissions, limits and grants: as in kl.list_tokens.
Raises: KL101, KL102.
Tags: public, report.';

create or replace function kl.delete_rule(p_name text, p_keep_tokens boolean default false)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl.require_admin();
    delete from kl_internal.rules as r where r.name = p_name;
    if not found then
        raise exception using
            errcode = 'KL001', detail = json_build_object('rule', p_name),
            message = format('rule "%s" not found', p_name);
    end if;
    -- Record the event before revoking. Recording needs a valid token, and the caller's own token
    -- may come from this rule.
    perform kl_internal.record_event(
        null, 'delete_rule', json_build_object('name', p_name, 'keep_tokens', p_keep_tokens)
    );
    update kl_internal.tokens as t
    set revoked_at = clock_timestamp()
    where t.name = p_name and t.identity is not null and t.revoked_at is null
        and p_keep_tokens is not true;
end;
$$;

comment on function kl.delete_rule(text, boolean) is
'Delete an OpenID Connect rule, and revoke the tokens that it has issued.

p_keep_tokens: let them expire instead, so that running applies can finish.
Raises: KL001, KL101, KL102.
Tags: public.';

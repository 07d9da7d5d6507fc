create or replace function kl.exchange_token(p_rule text, p_claims jsonb)
returns table (token text, expires_at timestamptz)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_rule     kl_internal.rules%rowtype;
    v_token    kl_internal.tokens%rowtype;
    v_identity jsonb := kl_internal.identity_of(p_claims);
    v_claim    text;
    v_grants   jsonb;
begin
    perform kl_internal.require_server_itself();
    -- Lock the rule, so that a concurrent kl.delete_rule waits, and then revokes the new token,
    -- too.
    select r.* into v_rule from kl_internal.rules as r where r.name = p_rule for share;
    if not found then
        raise exception using
            errcode = 'KL101', detail = '{}', message = format('rule "%s" not found', p_rule);
    end if;
    v_claim := coalesce(
        kl_internal.unmatched_claim(
            jsonb_build_object('iss', v_rule.issuer, 'aud', v_rule.audience), p_claims
        ),
        kl_internal.unmatched_claim(v_rule.claims, p_claims)
    );
    if v_claim is not null then
        -- Omit the expected value: the caller may be an outsider who uses the same issuer.
        raise exception using
            errcode = 'KL102', detail = json_build_object('rule', p_rule, 'claim', v_claim),
            message = format(
                'rule "%s" does not admit this identity: its claim %s is %s', p_rule, v_claim,
                coalesce(left(kl_internal.claim_value(p_claims, v_claim)::text, 200), 'missing')
            ) || kl_internal.omitted_groups_advice(p_claims, array[v_claim]);
    end if;
    v_grants := kl_internal.matching_grants(v_rule, p_claims);
    if kl_internal.is_job(v_rule, p_claims) then
        v_identity := v_identity || '{"is_job": true}';
    end if;

    -- Delete the rule-issued tokens that expired over a day ago. An expired token has only 12 hours
    -- to finish its apply, so none of them is still in use.
    delete from kl_internal.tokens as t
    where t.id in (
        select o.id
        from kl_internal.tokens as o
        where o.identity is not null and o.expires_at < now() - interval '1 day'
        for update skip locked
    );

    token := kl_internal.new_token();
    expires_at := clock_timestamp() + v_rule.lifetime;
    insert into kl_internal.tokens (name, hash, hint, grants, identity, created_by, expires_at)
    values (
        p_rule, sha256(convert_to(token, 'UTF8')), left(token, 9), v_grants, v_identity,
        v_identity ->> 'person', exchange_token.expires_at
    )
    returning * into v_token;
    perform set_config('kl.actor', v_token.created_by, true);
    perform kl_internal.record_event(
        null, 'exchange_token',
        to_json(v_identity || jsonb_build_object(
            'token_id', v_token.id, 'name', p_rule, 'grants', described.grants
        ))
    )
    from kl_internal.describe_grants(v_grants) as described;
    return next;
end;
$$;

comment on function kl.exchange_token(text, jsonb) is
'Issue a token if the claims of a verified identity token match a rule (called by the server).

Clients may not call this function, because it trusts p_claims. It also deletes rule-issued tokens
that expired over a day ago.
Raises: KL002, KL101, KL102.
Tags: private, direct.';

create or replace function kl.identity_providers()
returns table (
    rule           text,
    issuer         text,
    audience       text,
    keys           jsonb,
    scopes         text,
    client_secret  text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_server_itself();
    return query
    select r.name, r.issuer, r.audience, r.keys, r.scopes, r.client_secret
    from kl_internal.rules as r
    order by r.name;
end;
$$;

comment on function kl.identity_providers() is
'List each rule''s settings for verifying identity tokens (called by the server).

Clients may not call this function.
Raises: KL002, KL102.
Tags: private, direct.';

-- The grants of a rule whose conditions an identity meets. Raises: KL102 if there is none.
create or replace function kl_internal.matching_grants(p_rule kl_internal.rules, p_claims jsonb)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants    jsonb;
    v_unmatched text[];
begin
    select
        jsonb_agg(offered.value order by offered.no) filter (where unmatched.claim is null),
        array_agg(distinct unmatched.claim)
    into v_grants, v_unmatched
    from jsonb_array_elements(p_rule.grants) with ordinality as offered (value, no)
    cross join lateral kl_internal.unmatched_claim(offered.value -> 'claims', p_claims)
        as unmatched (claim);
    if v_grants is null then
        raise exception using
            errcode = 'KL102', detail = json_build_object('rule', p_rule.name),
            message = format(
                'rule "%s" has no grant for this identity; ask an administrator to check its'
                    ' claims: %s', p_rule.name, array_to_string(v_unmatched, ', ')
            ) || kl_internal.omitted_groups_advice(p_claims, v_unmatched);
    end if;
    return v_grants;
end;
$$;

-- Raise an error unless the server runs with --auth database and calls on its own behalf. In that
-- mode, only the server's own calls have no permissions: every transaction for a client carries
-- that client's token, and every token has a permission.
create or replace function kl_internal.require_server_itself()
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if current_setting('kl.auth', true) is distinct from 'database' then
        raise exception using
            errcode = 'KL002', detail = '{}',
            message = 'OpenID Connect needs: kld serve --auth database';
    elsif (kl_internal.caller_grants())[1].permissions <> '{}' then
        raise exception using
            errcode = 'KL102', detail = '{}', message = 'only the server may call this function';
    end if;
end;
$$;

-- Extract the claims that the history keeps about a person, or about a job of GitHub Actions,
-- GitLab or Kubernetes. Users can often edit their own name and an unverified email address, so
-- those prove nothing. username is therefore only for display, and is kept only if there is no
-- verified name. oid is preferred to sub, because Entra ID's sub differs for each application.
create or replace function kl_internal.identity_of(p_claims jsonb)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_strip_nulls(jsonb_build_object(
        'issuer', p_claims ->> 'iss',
        'subject', p_claims ->> 'sub',
        'oid', p_claims ->> 'oid',
        'person', coalesce(n.name, p_claims ->> 'oid', p_claims ->> 'sub'),
        'username', case when n.name is null then nullif(p_claims ->> 'preferred_username', '') end,
        'repository', coalesce(p_claims ->> 'repository', p_claims ->> 'project_path'),
        'git_commit', p_claims ->> 'sha',
        'ci_run', coalesce(
            p_claims ->> 'run_id', p_claims ->> 'job_id', p_claims #>> '{kubernetes.io,pod,name}'
        )
    ))
    from coalesce(
        p_claims ->> 'actor', p_claims ->> 'user_login',
        case when p_claims ->> 'email_verified' = 'true' then p_claims ->> 'email' end,
        p_claims ->> 'upn'
    ) as n (name);
$$;

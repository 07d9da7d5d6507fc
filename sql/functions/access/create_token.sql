create or replace function kl.create_token(
    p_name         text,
    p_permissions  text[] default null,
    p_environment  text default null,
    p_state_prefix text default null,
    p_lifetime     interval default null,
    p_slice        text default null,
    p_grants       jsonb default null
)
returns table (token_id uuid, token text, expires_at timestamptz)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants jsonb;
begin
    perform kl.require_admin();
    perform kl_internal.require_name(p_name);
    v_grants := kl_internal.build_grants(
        p_grants, p_permissions, p_environment, nullif(p_state_prefix, ''), p_slice
    );
    if v_grants @? '$[*].claims' then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'only the grant of a rule can have a claim; see: kld rule create --help';
    end if;
    token := kl_internal.new_token();
    expires_at := clock_timestamp() + p_lifetime;
    insert into kl_internal.tokens as t (name, hash, hint, grants, created_by, expires_at)
    values (
        p_name, sha256(convert_to(token, 'UTF8')), left(token, 9), v_grants, kl_internal.actor(),
        create_token.expires_at
    )
    returning t.id into token_id;
    perform kl_internal.record_event(null, 'create_token', json_build_object(
        'token_id', token_id, 'name', p_name, 'permissions', g.permissions,
        'environment', coalesce(p_environment, g.environment), 'state_prefix', g.state_prefix,
        'slice', g.slice, 'grants', g.grants
    ))
    from kl_internal.describe_grants(v_grants) as g;
    return next;
end;
$$;

comment on function kl.create_token(text, text[], text, text, interval, text, jsonb) is
'Create a token for the server. The token is returned only once; the database stores its hash.

p_permissions: state:view, state:read, state:write, outputs:read, metrics:read, policy:override,
admin.
p_environment: only states of this environment. p_state_prefix: only the state of this name and
those below it: "shop" covers shop and shop/prod, and "shop/" only the latter. p_slice: only the
slice of this name in them. p_lifetime: null for a token that never expires. p_grants: instead of
the permissions and limits, several sets of them: [{"permissions", "environment", "state_prefix",
"slice"}]. A request must be allowed by a single grant.
Raises: KL001, KL101, KL102, KL206.
Tags: public.';

create or replace function kl.list_tokens()
returns table (
    token_id      uuid,
    name          text,
    hint          text,
    environment   text,
    permissions   text[],
    state_prefix  text,
    created_at    timestamptz,
    created_by    text,
    expires_at    timestamptz,
    last_used_at  timestamptz,
    revoked_at    timestamptz,
    scopes        text[],
    slice         text,
    identity      jsonb,
    grants        jsonb
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl.require_admin();
    return query
    select
        t.id, t.name, t.hint, g.environment, g.permissions, g.state_prefix, t.created_at,
        t.created_by, t.expires_at, t.last_used_at, t.revoked_at, g.permissions, g.slice,
        t.identity, g.grants
    from kl_internal.tokens as t
    cross join lateral kl_internal.describe_grants(t.grants) as g
    order by t.created_at;
end;
$$;

comment on function kl.list_tokens() is
'List all tokens without their secret values, including revoked and expired tokens.

hint: the first characters of the token. scopes: the same as permissions. identity: for a
token from a rule, the claims that the identity provider verified, and an unverified username.
grants: as in kl.create_token. With several grants, permissions is their union, and environment,
state_prefix and slice are null unless all grants agree. A grant with "is_open" covers every name
that starts with its state_prefix.
Raises: KL101, KL102.
Tags: public, report.';

create or replace function kl.revoke_tokens(p_name text)
returns uuid[]
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_sign_ins uuid[];
    v_named    uuid[];
    v_found    uuid[];
begin
    perform kl.require_admin();
    -- Revoke expired tokens too, because they could still finish an apply.
    v_sign_ins := array(
        select token.id
        from kl_internal.tokens as token
        where token.revoked_at is null and kl_internal.person_of(token.identity) = p_name
        order by token.created_at
    );
    v_named := array(
        select token.id
        from kl_internal.tokens as token
        where token.revoked_at is null and token.id <> all (v_sign_ins) and (
            p_name in (token.id::text, token.name, token.hint)
            or token.hash = sha256(convert_to(p_name, 'UTF8'))
        )
    );
    v_found := v_named || v_sign_ins;
    if v_found = '{}' or cardinality(v_named) > 1 then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = case v_found
                when '{}' then
                    'no such token or sign-in, or it is revoked already; see: kld token list'
                else 'several tokens have this name; use the id of one'
            end;
    end if;
    -- Record the events before revoking. Recording needs a valid token, and the caller may be
    -- revoking its own.
    perform kl_internal.record_event(null, 'revoke_token', json_strip_nulls(json_build_object(
        'token_id', token.id, 'person', kl_internal.person_of(token.identity)
    )))
    from kl_internal.tokens as token
    where token.id = any (v_found);
    update kl_internal.tokens as token
    set revoked_at = clock_timestamp()
    where token.id = any (v_found);
    return v_found;
end;
$$;

comment on function kl.revoke_tokens(text) is
'Revoke a token, or all sign-ins of a person, and return the IDs of the revoked tokens.

p_name: a token''s ID, name, hint (its first characters) or secret value, or a person''s name as the
identity provider verified it. The tokens of CI jobs that the person has started stay valid.
Raises: KL001, KL101, KL102.
Tags: public.';

create or replace function kl.revoke_token(p_token text)
returns uuid
language sql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
    select (kl.revoke_tokens(p_token))[1];
$$;

comment on function kl.revoke_token(text) is
'Revoke a token, as kl.revoke_tokens does, and return only the first ID.

Raises: KL001, KL101, KL102.
Tags: public.';

create or replace function kl_internal.new_token()
returns text
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select 'kl_' || replace(gen_random_uuid()::text || gen_random_uuid()::text, '-', '');
$$;

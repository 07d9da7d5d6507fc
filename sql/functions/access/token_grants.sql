-- These functions build, read and show the column "grants" of the tables tokens and rules.

-- Build grants from the arguments of kl.create_token or kl.create_rule. Raises: KL001, KL206.
create or replace function kl_internal.build_grants(
    p_grants       jsonb,
    p_permissions  text[],
    p_environment  text,
    p_state_prefix text,
    p_slice        text
)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_given  jsonb;
    v_grants jsonb := '[]';
begin
    if p_grants is null then
        p_grants := jsonb_build_array(jsonb_build_object(
            'permissions', p_permissions, 'environment', p_environment,
            'state_prefix', p_state_prefix, 'slice', p_slice
        ));
    elsif num_nonnulls(p_permissions, p_environment, p_state_prefix, p_slice) > 0 then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'with a list of grants, put all permissions and limits into that list';
    elsif p_grants -> 0 is null or jsonb_typeof(p_grants) <> 'array' then
        raise exception using
            errcode = 'KL001', detail = '{}', message = 'the grants must be a list of objects';
    end if;
    for v_given in select g.value from jsonb_array_elements(p_grants) as g loop
        perform kl_internal.check_grant(v_given);
        if v_given ->> 'state_prefix' not like '%/' then
            v_given := v_given || '{"is_bounded": true}';  -- see core/state_prefixes.sql
        end if;
        v_grants := v_grants || (v_given - 'environment' || jsonb_build_object(
            'environment_id', case when v_given ->> 'environment' is not null
                then kl_internal.find_environment(v_given ->> 'environment')
            end
        ));
    end loop;
    return v_grants;
end;
$$;

-- Validate a grant strictly, so that a misspelled or empty limit cannot mean "unlimited".
-- Raises: KL001.
create or replace function kl_internal.check_grant(p_grant jsonb)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_permissions jsonb := p_grant -> 'permissions';
    v_problem     text;
begin
    v_problem := case
        when jsonb_typeof(v_permissions) is distinct from 'array' or v_permissions = '[]'
            or not v_permissions <@ to_jsonb(array[
                'state:view', 'state:read', 'state:write', 'outputs:read', 'metrics:read',
                'policy:override', 'admin'
            ])
            then 'a token needs permissions: state:view, state:read, state:write, outputs:read,'
                ' metrics:read, policy:override or admin'
        when p_grant - '{permissions,environment,state_prefix,slice,claims}'::text[] <> '{}'
            or (p_grant - 'permissions' - 'claims')
                @? 'strict $.* ? (!(@.type() like_regex "string|null"))'
            then 'besides permissions, a grant can have only the strings environment,'
                ' state_prefix and slice, and in a rule the object claims'
        when p_grant ? 'claims' and not kl_internal.is_condition(p_grant -> 'claims')
            then 'the claims of a grant must be an object of non-empty strings or lists of them,'
                ' such as {"groups": "shop"}'
        when p_grant ->> 'state_prefix' = ''
            then 'the state prefix is empty; omit it to allow all states'
        when p_grant ->> 'state_prefix' ~ '[-_.:*]$|[[:cntrl:]]'
            then 'a state prefix must end at a slash, as "shop/" does, or be the whole name of a'
                ' state, such as "shop/prod"; it has no wildcards'
        when p_grant ->> 'slice' = '' then 'the name of the slice is empty'
        when p_grant ->> 'slice' is not null
            and not v_permissions
                <@ '["state:read", "state:write", "outputs:read", "policy:override"]'
            then 'a token for a slice can have only state:read, state:write, outputs:read and'
                ' policy:override'
    end;
    if v_problem is not null then
        raise exception using
            errcode = 'KL001', detail = json_build_object('permissions', v_permissions),
            message = v_problem;
    end if;
end;
$$;

-- Whether a grant's claims are an object of non-empty strings, or of lists of them. An empty object
-- or list is invalid, because it would match every identity.
create or replace function kl_internal.is_condition(p_claims jsonb)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_typeof(p_claims) = 'object' and p_claims <> '{}' and not exists (
        select
        from jsonb_path_query(p_claims, '$.*') as claim (given)
        left join lateral jsonb_path_query(claim.given, '$[*]') as element (value) on true
        where jsonb_typeof(element.value) is distinct from 'string' or element.value = '""'
    );
$$;

-- One row for each grant in a stored JSON array. The column "no" is its position. Inlined.
create or replace function kl_internal.stored_grants(p_grants jsonb)
returns table (
    permissions    text[],
    environment_id uuid,
    state_prefix   text,
    is_bounded     boolean,
    slice          text,
    no             bigint
)
language sql stable
as $$
    select g.*
    from rows from (pg_catalog.jsonb_to_recordset(p_grants) as (
        permissions text[], environment_id uuid, state_prefix text, is_bounded boolean, slice text
    )) with ordinality as g;
$$;

-- Describe stored grants for a listing. The column grants has the format that kl.create_token
-- takes. The other columns are a summary that never understates access: they have the permissions
-- of all grants together, and only the limits that all grants share. A grant whose prefix
-- does not end at a boundary of the name has "is_open", which kl.create_token refuses.
create or replace function kl_internal.describe_grants(p_grants jsonb)
returns table (permissions text[], environment text, state_prefix text, slice text, grants jsonb)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with named as (
        select
            g.permissions, w.public_id || '/' || e.public_id as environment, g.state_prefix,
            g.slice, g.no,
            g.state_prefix not like '%/' and g.is_bounded is null as is_open
        from kl_internal.stored_grants(p_grants) as g
        left join kl_internal.environments as e on e.id = g.environment_id
        left join kl_internal.workspaces as w on w.id = e.workspace_id
    )
    select
        array(
            select p.name
            from named as g
            cross join unnest(g.permissions) with ordinality as p (name, no)
            group by p.name
            order by min(array[g.no, p.no])
        ),
        case when count(distinct row(n.environment)) = 1 then min(n.environment) end,
        case when count(distinct row(n.state_prefix)) = 1 then min(n.state_prefix) end,
        case when count(distinct row(n.slice)) = 1 then min(n.slice) end,
        jsonb_agg(
            to_jsonb(n) - 'no' - 'is_open' || jsonb_strip_nulls(jsonb_build_object(
                'claims', p_grants -> (n.no::integer - 1) -> 'claims',
                'is_open', nullif(n.is_open, false)
            ))
            order by n.no
        )
    from named as n;
$$;

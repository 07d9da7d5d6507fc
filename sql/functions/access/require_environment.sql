-- Some rows, such as unmanaged objects, belong to an environment, and to none of its states. Access
-- to them needs a grant without a prefix or a slice, because they could reveal the contents of
-- states outside that limit.

create or replace function kl.state_prefix(p_environment text default '')
returns text
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select (kl_internal.writable_environment(p_environment)).state_prefix;
$$;

comment on function kl.state_prefix(text) is
'Return the prefix of an environment''s state names, which a server needs to route a write.

p_environment: WORKSPACE/ENVIRONMENT, or empty for the default environment. The caller needs
state:write for the whole environment.
Raises: KL101, KL102, KL206.
Tags: private.';

-- Find an environment, and check that the caller has state:write for all its states.
-- Raises: KL101, KL102, KL206.
create or replace function kl_internal.writable_environment(p_environment text)
returns kl_internal.named_environments
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment kl_internal.named_environments%rowtype;
begin
    perform kl_internal.require_permission('state:write');
    v_environment := kl_internal.named_environment(coalesce(p_environment, ''));
    perform kl_internal.require_whole_environment(v_environment.id, 'state:write');
    return v_environment;
end;
$$;

-- Return the environments in which the caller may view every state: only p_environment, or all of
-- them if it is null.
-- Raises: KL101, KL102 if there is none, KL206.
create or replace function kl_internal.viewed_environments(p_environment text)
returns setof kl_internal.named_environments
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
as $$
declare
    v_only uuid;
begin
    perform kl_internal.require_permission('state:view');
    v_only := (kl_internal.named_environment(p_environment)).id;
    return query
    select environment.*
    from kl_internal.visible_environments as environment
    where environment.id = coalesce(v_only, environment.id);
    if not found then
        perform kl_internal.refuse_part('state:view');
    end if;
end;
$$;

-- The environments in which the caller may view every state.
create or replace view kl_internal.visible_environments as
select environment.*
from kl_internal.named_environments as environment
cross join kl_internal.readable_places() as readable
where '' = any (readable.prefixes) or environment.id::text = any (readable.placed_prefixes);

-- Raise KL102 unless the caller has the permission for every state of the environment.
create or replace function kl_internal.require_whole_environment(
    p_environment_id uuid,
    p_permission     text
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    -- Test the empty state name, because only a grant without a prefix covers it.
    if not kl_internal.may(p_permission, p_environment_id, '') then
        perform kl_internal.refuse_part(p_permission);
    end if;
end;
$$;

-- Raise KL102, saying that the caller needs p_permission for the whole environment.
create or replace function kl_internal.refuse_part(p_permission text)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    raise exception using
        errcode = 'KL102',
        message = format(
            '%s needs the permission %s for the whole environment, without a prefix or a slice',
            kl_internal.caller_name(), p_permission
        ),
        detail = json_build_object(
            'permission', p_permission, 'principal', (kl_internal.caller()).principal
        );
end;
$$;

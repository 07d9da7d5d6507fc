-- The lines of kl.query_notices for what no state document says, and only kl can find out.

-- One line for each reason why the drift of states is unknown.
create or replace function kl_internal.describe_uncovered(p_environment text)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the query before it may have run without
set jit = off
as $$
declare
    v_environment constant text := (kl_internal.named_environment(p_environment)).public_id;
begin
    return query
    select format(
        'results may be incomplete: no refresh covers %s (%s); see last_refreshes()',
        kl_internal.first_names(array_agg(state.name order by state.name collate "C")),
        state.coverage
    )
    from kl.last_refreshes() as state
    where state.coverage <> 'covered' and (v_environment is null or state.name in (
        select own.short_name from kl.states as own where own.env_public_id = v_environment
    ))
    group by state.coverage
    order by state.coverage;
end;
$$;

-- One line for each of the views in p_read that lacks the record of a root module.
create or replace function kl_internal.describe_unrecorded(
    p_read         text[],
    p_environment  text,
    p_uses_outputs boolean
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the query before it may have run without
set jit = off
as $$
declare
    v_either constant text := 'kl refresh or kl apply';
begin
    if 'kl.provider_versions' = any (p_read) then
        return query
        select kl_internal.name_unrecorded('provider versions', v_either, p_environment, array(
            select listed.state_id from kl.provider_versions as listed where not listed.known
        ));
    end if;
    if 'kl.module_calls' = any (p_read) then
        return query
        select kl_internal.name_unrecorded('module calls', v_either, p_environment, array(
            select listed.state_id from kl.module_calls as listed where not listed.known
        ));
    end if;
    if 'kl.root_modules' = any (p_read) then
        return query
        select kl_internal.name_unrecorded('repository', 'kl apply', p_environment, array(
            select listed.state_id from kl.root_modules as listed where listed.recorded_at is null
        ));
    end if;
    if 'kl.remote_state_sources' = any (p_read) and p_uses_outputs then
        return query
        select kl_internal.name_unrecorded('read outputs', v_either, p_environment, array(
            select listed.state_id
            from kl.remote_state_sources as listed
            where listed.recorded_by is null
        ));
    end if;
end;
$$;

-- No row without states.
create or replace function kl_internal.name_unrecorded(
    p_fact        text,
    p_command     text,
    p_environment text,
    p_state_ids   uuid[]
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment constant text := (kl_internal.named_environment(p_environment)).public_id;
begin
    if p_state_ids = '{}' then
        return;
    end if;
    return query
    select format(
        'results may be incomplete: kl has no record of the %s of %s; run %s in each root module',
        p_fact,
        kl_internal.first_names(array_agg(state.short_name order by state.short_name collate "C")),
        p_command
    )
    from kl.states as state
    where state.state_id in (select unnest(p_state_ids))
        and (v_environment is null or state.env_public_id = v_environment)
    having count(*) > 0;
end;
$$;

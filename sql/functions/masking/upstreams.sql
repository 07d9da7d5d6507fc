-- Which states a state reads (its upstreams). The list only grows, since old versions keep what an
-- old configuration has read. upstream_secrets.sql uses it to mask secrets in the reading state.
--
-- A reader names its upstream by its name, or by the location that it was imported from. Only a
-- location has an empty path segment: it starts with a slash, or has two in a row.

-- Record the states that terraform_remote_state data sources read. This looks at the stored objects
-- p_ids, and at the objects that this transaction has put into the staging tables.
create or replace function kl_internal.find_upstreams(p_state_id uuid, p_ids bigint[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.record_upstreams(p_state_id, array_agg(coalesce(
        -- A Kilolock URL gives the state's name. Any other backend gives a location.
        kl_internal.read_state_url(coalesce(
            parsed.document #>> '{attributes,config,value,address}',
            parsed.document #>> '{attributes,config,address}'
        )),
        kl_internal.read_location(
            parsed.document,
            (select state.origin from kl_internal.states as state where state.id = p_state_id)
        )
    )))
    from (
        select object.address, object.body
        from unnest(p_ids) as given (id)
        cross join lateral kl_internal.object_of(p_state_id, given.id) as object
        union all
        select staged.address, staged.body
        from kl_internal.staged_objects as staged
        where staged.xact = pg_current_xact_id()
    ) as object
    cross join lateral kl_internal.projected(object.body) as parsed (document)
    where strpos(object.address, 'data.terraform_remote_state.') > 0
    having count(*) > 0;
end;
$$;

-- From now on, and in all its history, a state counts as a reader of these states.
create or replace function kl_internal.record_upstreams(p_state_id uuid, p_names text[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    -- place is the name's prefix WORKSPACE/ENVIRONMENT/, or '' if it has none.
    insert into kl_internal.upstreams (state_id, place, name)
    select p_state_id, left(qualified.name, -length(unqualified.name)), unqualified.name
    from unnest(p_names) as qualified (name)
    cross join lateral kl.unqualified_name(qualified.name) as unqualified (name)
    -- Skip names that no state can have: empty ones, and those over 2,500 bytes.
    where unqualified.name <> '' and octet_length(qualified.name) <= 2500
    on conflict do nothing;
    -- Any stored version may have the secrets of a new upstream.
    if found then
        perform kl_internal.mark_secrets(p_state_id);
    end if;
end;
$$;

-- Which state of this database reads which other one, deleted states included. outputs has the
-- names that kl has seen the reader use, where '*' stands for any.
create or replace view kl_internal.readers as
select
    upstream.state_id as reader_id, state.id as upstream_id, state.environment_id,
    upstream.place || upstream.name as upstream,
    upstream.outputs
from kl_internal.upstreams as upstream
join kl_internal.states as state on state.name = upstream.name
join kl_internal.environments as environment on environment.id = state.environment_id
join kl_internal.workspaces as workspace on workspace.id = environment.workspace_id
-- A name without the prefix of a workspace and an environment is in the default environment.
where upstream.place = workspace.public_id || '/' || environment.public_id || '/'
    or (upstream.place = '' and environment.is_default)
union all
-- A reader of another backend reads every state that has this location (backend_states.sql).
select upstream.state_id, state.id, state.environment_id, upstream.name, upstream.outputs
from kl_internal.upstreams as upstream
join kl_internal.state_locations as known on known.location = upstream.name
join kl_internal.states as state on state.id = known.state_id;

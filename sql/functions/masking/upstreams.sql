-- Record which states a state reads (its upstreams). No upstream is ever removed from the table
-- upstreams, because old versions still hold the values that an old configuration read.
-- upstream_secrets.sql uses that table to mask secrets in the reading state.
--
-- A reader refers to an upstream by the state's name, or by the location from which that state was
-- imported, such as s3://bucket/key. Only a location starts with a slash, or has two in a row.

-- Record the states that terraform_remote_state data sources read. This looks at the stored objects
-- p_ids, and at the objects that this transaction has put into the table staged_objects.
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

-- Record that a state reads the upstreams p_names, each a state name or a location. The record
-- applies to all versions of the state, past and future.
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
    -- If an upstream is new, search all versions of this state, because any may hold its secrets.
    if found then
        perform kl_internal.mark_secrets(p_state_id);
    end if;
end;
$$;

-- One row for each reader and upstream in this database, deleted states included. outputs has the
-- names of the outputs that kl has seen the reader use, where '*' stands for any. It is null if kl
-- has recorded none.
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
-- If a reader refers to a location on another backend, every state that is known under that
-- location counts as its upstream (backend_states.sql).
select upstream.state_id, state.id, state.environment_id, upstream.name, upstream.outputs
from kl_internal.upstreams as upstream
join kl_internal.state_locations as known on known.location = upstream.name
join kl_internal.states as state on state.id = known.state_id;

-- After the import of a state, a terraform_remote_state data source (a reader) may still name the
-- old location, which is the state's origin. Such a read is linked to the imported state if its
-- reads_location, the digest of the location that it names, is one of the state's locations
-- (backend_states.sql). This file has the helpers for that match, and reports the reads that match
-- no imported state.

create or replace view kl.unlinked_reads
with (security_barrier)
as
select
    read.state_id, read.state_name, read.address, read.attributes ->> 'backend' as backend,
    kl_internal.read_location(jsonb_build_object('attributes', read.attributes), null) as location,
    (
        select environment.state_prefix
        from kl_internal.states as state
        join kl_internal.named_environments as environment on environment.id = state.environment_id
        where state.id = read.state_id
    ) || read.state_name as short_name
from kl_internal.external_readers as read
where not (select kl_internal.imports_by_location()) ? read.reads_location::text;

comment on view kl.unlinked_reads is
'The terraform_remote_state data sources that kl.remote_state_reads and kl.blast_radius leave out.

They read another backend, at a location from which no visible state of their database was
imported. location: s3://BUCKET/KEY, gs://BUCKET/KEY, azurerm://ACCOUNT/CONTAINER/KEY,
tfe://HOST/ORGANIZATION/WORKSPACE, gitlab://HOST/PROJECT/NAME or an absolute path, and null for any
other backend.';
comment on column kl.unlinked_reads.short_name is 'The name that commands and functions accept.';

-- The current terraform_remote_state data sources that have no Kilolock URL.
create or replace view kl_internal.external_readers as
select resource.*
from kl_internal.current_resources as resource
-- The tests of the type are only for speed. current_resources computes and masks each object that
-- is not in resource_cache yet, and the tests avoid that work for all other types.
-- "case ... end is not null" keeps a condition out of the planner's row estimate.
where resource.reads_location is not null
    and case when resource.type = 'terraform_remote_state' then true end is not null
    and case
        when resource.type <> 'terraform_remote_state' then null
        when not kl_internal.is_superseded_read(
            resource.state_id, resource.address, resource.opened_no
        ) then true
    end is not null;

-- A JSON map from the digest of a location (as in resource_cache.reads_location) to the names of
-- the visible states that were imported from there. A query builds it once, and only if it meets a
-- terraform_remote_state. A join would take quadratic time whenever the planner expects few of
-- those data sources, as it does after a first import.
create or replace function kl_internal.imports_by_location()
returns jsonb
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        select coalesce(
            jsonb_object_agg(kl_internal.text_digest(source.location), source.names), '{}'
        )
        from (
            select known.location, array_agg(case
                when environment.is_default then state.name
                else workspace.public_id || '/' || environment.public_id || '/' || state.name
            end) as names
            from kl_internal.visible_states as state
            join kl_internal.state_locations as known on known.state_id = state.id
            left join kl_internal.environments as environment
                on environment.id = state.environment_id
            left join kl_internal.workspaces as workspace on workspace.id = environment.workspace_id
            -- Keep only locations that a state reads. An imported file has many others.
            where exists (
                select from kl_internal.upstreams as upstream where upstream.name = known.location
            )
            group by known.location
        ) as source
    );
end;
$$;

-- The state names in one entry of imports_by_location(). This wrapper declares "rows 1", because
-- the planner would expect 100 rows from jsonb_array_elements_text.
create or replace function kl_internal.import_names(p_entry jsonb)
returns setof text
language sql immutable rows 1
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_array_elements_text(p_entry);
$$;

-- Whether the stored location of a terraform_remote_state is outdated: kl has recorded a Kilolock
-- URL for it since version p_version_no stored it. This happens after kl migrate switch has
-- rewritten the block, because kl apply -changed stores no data sources.
create or replace function kl_internal.is_superseded_read(
    p_state_id   uuid,
    p_address    text,
    p_version_no bigint
)
returns boolean
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    return exists (
        select
        from kl_internal.root_reads as read
        -- Treat a read that was recorded without a slice as a read of "rest", the slice with
        -- everything that is in no other slice.
        left join kl_internal.slices as slice
            on slice.state_id = read.state_id
                and slice.name = coalesce(nullif(read.slice, ''), 'rest')
        where read.state_id = p_state_id and read.address = p_address and not read.ended
            and read.version_no >= p_version_no
            -- The read must come from the root module that owns the data source.
            and case
                when slice.state_id is null then true
                else (kl_internal.find_slice(slice.state_id, slice.name)).writes
                    @> kl_internal.address_path(p_address)
            end
    );
end;
$$;

-- Warn if an unlinked data source may read one of these states at its old location. A state that
-- came from a local file may be a copy from any backend, so every unlinked data source counts. For
-- other states, a data source is ruled out if it names another backend or location.
create or replace function kl_internal.warn_of_unlinked_readers(p_state_ids uuid[])
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_mask    constant text := '(sensitive value)';
    v_origins text[];
    v_is_file boolean;
    v_kinds   text[];  -- the backend types of the origins
    v_readers text[];
begin
    select
        array_agg(own.location), bool_or(starts_with(source.origin, '/')),
        array_agg(case split_part(own.location, ':', 1)
            when 'gs' then 'gcs'
            when 'tfe' then 'remote'
            when 'gitlab' then 'http'
            else split_part(own.location, ':', 1)
        end)
    into v_origins, v_is_file, v_kinds
    from kl.state_sources as source
    cross join lateral (select (kl_internal.origin_locations(source.origin))[1]) as own (location)
    where source.state_id = any (p_state_ids);
    if v_origins is null then
        return;
    end if;
    select array_agg(distinct read.state_name order by read.state_name) into v_readers
    from kl.unlinked_reads as read
    where v_is_file or read.backend = any (v_kinds || v_mask) and (
        read.location is null or strpos(read.location, v_mask) > 0
        or read.location = any (v_origins)
    );
    if v_readers is not null then
        raise warning using errcode = '01KL1', message = format(
            'the result may be incomplete: readers in %s%s are left out, because they are not '
                'linked to an imported state; see kl.unlinked_reads',
            array_to_string(v_readers[:5], ', '),
            case when cardinality(v_readers) > 5 then ' and other states' end
        );
    end if;
end;
$$;

create or replace view kl.remote_state_reads
with (security_barrier)
as
select
    source.state_id, source.state_name, source.address, source.reads_state,
    upstream.state_id as reads_state_id, source.read_since, source.outputs, source.slice,
    source.reads_origin, source.recorded_by
from kl.remote_state_sources as source
-- Match both names of each state, because a URL can have the full name (ws_.../env_.../NAME) or, in
-- the default environment, only NAME.
left join (
    select visible.state_id, visible.state as name from kl_internal.secured_states as visible
    union all
    select visible.state_id, nullif(visible.short_name, visible.state)
    from kl_internal.secured_states as visible
) as upstream on upstream.name = source.reads_state;

comment on view kl.remote_state_reads is
'Dependencies between states: one row for each terraform_remote_state data source with a Kilolock
URL, or with the location that a state was imported from. kl.unlinked_reads has all others.

A URL counts as a Kilolock URL by its path, whatever its host, since a server may have several
names. reads_state_id is null if there is no state with that name. A data source is listed even if
its URL is masked. outputs: the names that the configuration reads; null if it may read any, or if
kl has not recorded them. slice: the slice of the reading root module, if kl has recorded one other
than "rest". reads_origin is true if the data source still reads the other backend. recorded_by: the
kind of run that recorded the outputs (apply or refresh), or null. A refresh may have seen
configuration that is not applied yet.';

-- This view combines the terraform_remote_state data sources that states store with the reads that
-- kl has recorded from configurations (kl.record_state_reads). The stored ones are not enough: a
-- scoped apply does not store the data sources that it only reads, and encryption hides them all.
-- In a recorded read, "stored" means that the state had the data source at that time, and "ended"
-- that the configuration no longer has it. A read that has not ended is active.
--
-- The planner assumes that "case when ... then true end is not null" keeps nearly all rows, so this
-- wrapper keeps a condition from lowering the row estimate.
create or replace view kl.remote_state_sources
with (security_barrier)
as
-- 1. The stored data sources with a Kilolock URL, with the outputs that kl has recorded for them.
select
    resource.state_id, resource.state_name, resource.address, resource.reads_state,
    version.created_at as read_since,
    kl_internal.path_address(resource.config_path) as config_address,
    case when not recorded.ended then recorded.outputs else seen.outputs end as outputs,
    case when not recorded.ended then nullif(recorded.slice, '') end as slice,
    false as reads_origin,
    case
        when not recorded.ended then 'apply'
        when seen.state_id is not null then 'refresh'
    end as recorded_by
from kl_internal.current_resources as resource
left join kl_internal.checkout_reads as seen
    on seen.state_id = resource.state_id
    and seen.config_address = kl_internal.path_address(resource.config_path)
left join kl_internal.state_versions as version
    on version.state_id = resource.state_id and version.version_no = resource.opened_no
left join lateral (
    select read.outputs, read.slice, read.ended, read.stored, read.version_no
    from kl_internal.root_reads as read
    where read.state_id = resource.state_id and read.address = resource.address
        and read.reads_state = resource.reads_state
        -- If the state has slices, match only the records with "stored" set. Any other record may
        -- describe a data source of the same address in another slice.
        and (read.stored or not exists (
            select
            from kl_internal.slices as slice
            where slice.state_id = resource.state_id and slice.permanent
        ))
    order by read.ended, read.stored desc  -- prefer an active read, and then a stored one
    limit 1
) as recorded on true
where resource.reads_state is not null and case
    -- Testing the type first avoids masking the uncached objects of other types.
    when resource.type = 'terraform_remote_state' and coalesce(
        case
            -- If the read has ended, list the data source only if it was written after that.
            when recorded.ended then resource.opened_no > recorded.version_no
            -- Skip an active read without "stored", because branch 2 of the union lists it.
            else recorded.stored
        end,
        true  -- list a data source about which kl has recorded nothing
    ) then true
end is not null
union all
-- 2. The active reads that kl has recorded without a stored data source.
select
    recorded.state_id, reader.name, recorded.address, recorded.reads_state, recorded.read_since,
    recorded.config_address, recorded.outputs, nullif(recorded.slice, ''), false, 'apply'
from kl_internal.visible_states as reader
join kl_internal.root_reads as recorded on recorded.state_id = reader.id
where case
    when reader.version_no > 0 and not (recorded.ended or recorded.stored) then true
end is not null
union all
-- 3. The stored data sources that read the location from which a state was imported.
select
    resource.state_id, resource.state_name, resource.address, imported.short_name,
    version.created_at, kl_internal.path_address(resource.config_path), seen.outputs, null, true,
    case when seen.state_id is not null then 'refresh' end
from kl_internal.external_readers as resource
left join kl_internal.checkout_reads as seen
    on seen.state_id = resource.state_id
    and seen.config_address = kl_internal.path_address(resource.config_path)
cross join lateral kl_internal.import_names(
    (select kl_internal.imports_by_location()) -> resource.reads_location::text
) as imported (short_name)
left join kl_internal.state_versions as version
    on version.state_id = resource.state_id and version.version_no = resource.opened_no;

comment on view kl.remote_state_sources is
'The rows of kl.remote_state_reads, without the lookup of the upstream''s ID (reads_state_id).';

create or replace function kl.output_consumers(p_state text)
returns table (
    state_id    uuid,
    state_name  text,
    address     text,
    read_since  timestamptz,
    outputs     text[],
    slice       text,
    state       text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state constant kl.states := kl_internal.find_anywhere(p_state);
begin
    return query
    select
        read.state_id, read.state_name, read.address, read.read_since,
        case when read.recorded_by = 'apply' then read.outputs end, read.slice,
        (
            select reader.short_name
            from kl_internal.secured_states as reader
            where reader.state_id = read.state_id
        )
    from kl.remote_state_sources as read
    where read.reads_state in (v_state.state, v_state.short_name);
end;
$$;

comment on function kl.output_consumers(text) is
'List the states that read the outputs of a state, with their terraform_remote_state data sources.

In the main database, this covers the environments in other databases too. outputs and slice: as in
kl.remote_state_reads, but outputs is null unless an apply has recorded them. state: the name to
give to commands and functions.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts, report.';

-- Find a state by its name, even if its environment is placed in another database.
create or replace function kl_internal.find_anywhere(p_state text)
returns kl.states
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name  constant text := kl.unqualified_name(p_state);
    v_state kl.states;
begin
    select s.* into v_state
    from kl_internal.secured_states as s
    where s.state_name = v_name and p_state in (s.state, s.short_name);
    if not found then
        perform kl.state_id(p_state);  -- raises the error that says why the state is not visible
    end if;
    return v_state;
end;
$$;

-- The name of the state in a URL of the HTTP backend. Null for any other URL.
create or replace function kl_internal.read_state_url(p_url text)
returns text
language plpgsql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
as $$
begin
    return kl_internal.percent_decoded(
        substring(p_url from '^https?://[^?#]*?/v1/states/([^?#]+)')
    );
end;
$$;

-- The rule: an apply leaves right outputs, or fails. After Terraform has saved, kl asks which
-- outputs may be wrong, and who wrote them last. It computes an output again if that undoes no
-- other edit, and otherwise fails. An output may be wrong for two reasons:
--
-- 1. The server has withheld it from the write (slices/withhold_outputs.sql).
-- 2. It reads an attribute that the apply has changed, but only in the configuration of the run
--    that wrote it last (record_run_inputs.sql). For example, Ann applies a new output with the
--    port of a server. Bob's checkout lacks that output, and he changes the port.

create or replace function kl.unwritten_outputs(
    p_state    text,
    p_slice    text,
    p_apply_id uuid default null
)
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    -- The token may have expired during the apply.
    v_place    record := kl_internal.find_place(p_state, 'finish', p_slice);
    v_state_id uuid;
    v_slice    kl_internal.slices%rowtype;
    v_reading  text[];
    v_own      kl_internal.paths;
begin
    select state.id into v_state_id
    from kl_internal.states as state
    where state.environment_id = v_place.environment_id and state.name = v_place.name
        and state.deleted_at is null;
    select slice.* into v_slice
    from kl_internal.slices as slice
    where slice.state_id = v_state_id and slice.name = p_slice;
    v_reading := kl_internal.outputs_reading_changes(v_state_id, p_apply_id);
    if v_reading <> '{}' and v_slice.permanent is not false then
        v_own := (kl_internal.find_slice(v_state_id, p_slice)).writes;
        v_reading := array(
            select output.name
            from unnest(v_reading) as output (name)
            where v_own @> kl_internal.address_path('output.' || output.name)
        );
    end if;
    return json_build_object(
        'skipped', coalesce(v_slice.skipped, '{}'),
        'superseded', coalesce(v_slice.superseded, '{}'),
        'seen_changed', case
            when v_slice.skipped && v_slice.superseded then kl_internal.changed_seen(v_slice)
            else '{}'
        end,
        'reading_changes', v_reading,
        'base_no', v_slice.base_no
    );
end;
$$;

comment on function kl.unwritten_outputs(text, text, uuid) is
'Name the outputs that may be wrong after the last write of an apply to a slice.

skipped, superseded, seen_changed: as in kl.list_slices.
reading_changes: the outputs that another run wrote last, and that read an attribute which the run
p_apply_id has changed since. For a permanent slice, only its own outputs are named.
base_no: the version that the plan over a temporary slice has read.
Raises: KL001, KL101, KL102, KL206, KL310.
Tags: private.';

create or replace function kl.output_authors(p_state text, p_digests jsonb, p_slice text default '')
returns table (address text, version_no bigint, run_id uuid, has_same_inputs boolean)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_visible  constant kl_internal.paths := kl_internal.readable_paths(v_state_id, p_slice);
begin
    return query
    select given.key, version.version_no, run.id, run.inputs -> given.key -> 'digest' = given.value
    from jsonb_each(p_digests) as given
    cross join lateral kl_internal.address_path(given.key) as output (path)
    cross join lateral (
        select max(coalesce(object.closed_no, object.opened_no))
        from kl_internal.objects_ever_at(v_state_id, array[output.path]) as object
    ) as last_write (version_no)
    join kl_internal.state_versions as version
        on version.state_id = v_state_id and version.version_no = last_write.version_no
    left join lateral kl_internal.run_of(v_state_id, kl_internal.uuid_or_null(version.run_id))
        as run on true
    where v_visible @> output.path;
end;
$$;

comment on function kl.output_authors(text, jsonb, text) is
'Find the version and the run that last wrote or removed each of some outputs.

p_digests: {address: digest}, as in kl.record_run_inputs. has_same_inputs is null if the writer has
recorded no digest, as with plain Terraform.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

-- The names of the outputs for reason 2 at the top of this file.
create or replace function kl_internal.outputs_reading_changes(p_state_id uuid, p_run_id uuid)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with reads as materialized (
        select
            output.address, output.opened_no, kl_internal.config_path(entry.pair ->> 0) as block,
            entry.pair ->> 1 as attribute
        from kl_internal.open_objects(p_state_id, kl_internal.paths_below('{output}')) as output
        join kl_internal.state_versions as version
            on version.state_id = p_state_id and version.version_no = output.opened_no
        cross join lateral kl_internal.run_of(p_state_id, kl_internal.uuid_or_null(version.run_id))
            as author
        cross join lateral jsonb_array_elements(author.inputs -> output.address -> 'reads')
            as entry (pair)
        where author.id <> p_run_id
    ),
    changes as materialized (
        select
            change.version_no,
            kl_internal.config_path(kl_internal.path_address(change.path)) as block,
            kl_internal.object_values(change.old_body) -> 'attributes' as earlier,
            kl_internal.object_values(change.new_body) -> 'attributes' as later
        from kl_internal.state_versions as version
        cross join lateral kl_internal.changes_between(
            p_state_id, version.version_no - 1, version.version_no
        ) as change
        where version.state_id = p_state_id and version.run_id = p_run_id::text
            and exists (select from reads)
    )
    select array(
        select distinct substr(reads.address, length('output.') + 1)
        from reads
        join changes on changes.block = reads.block and changes.version_no > reads.opened_no
        where coalesce(changes.earlier -> reads.attribute, changes.earlier)
            is distinct from coalesce(changes.later -> reads.attribute, changes.later)
    );
$$;

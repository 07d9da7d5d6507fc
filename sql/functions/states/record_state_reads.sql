-- A "read" is a terraform_remote_state instance together with the state that it reads. kl records a
-- configuration's reads after an empty plan, and before and after an apply. The dependencies
-- between states come from these records. The stored state is not enough: a scoped apply stores no
-- data source that it only reads, and no state says which outputs are used.
--
-- A read that the configuration no longer has is flagged as ended, not deleted. The state may still
-- contain the data source, and the flag keeps kl.remote_state_reads from listing it.
create or replace function kl.record_state_reads(
    p_state    text,
    p_reads    jsonb,
    p_complete boolean default false,
    p_slice    text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    -- Require only the permission "finish", so that an apply can complete. It is the part of
    -- state:write that a token keeps for a while if it expires during an apply.
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(
        p_state, p_create => true, p_permission => 'finish', p_slice => p_slice
    );
    v_paths kl_internal.paths := (kl_internal.find_slice(v_state.id, p_slice)).writes;
    -- Record the reads of the slice "rest" under the slice name '', which means the whole state.
    v_slice text := case p_slice when 'rest' then '' else p_slice end;
begin
    perform kl_internal.require_own_run(v_state.id);
    perform kl_internal.require_release();
    with blocks as materialized (
        select block.*
        from jsonb_to_recordset(p_reads) as block (block text, outputs text[], instances jsonb)
    ),
    -- The data source instances that the caller has resolved to a state.
    given as materialized (
        select instance.key as address, instance.value as reads_state, block.block as config_address
        from blocks as block
        cross join lateral jsonb_each_text(block.instances) as instance
    ),
    -- The data sources that the current version has in this slice.
    stored as materialized (
        select
            resource.address, resource.reads_state,
            kl_internal.path_address(resource.config_path) as config_address
        from kl_internal.computed_resources as resource
        where resource.state_id = v_state.id and resource.type = 'terraform_remote_state'
            and v_paths @> resource.path
            and resource.reads_state is not null
            and (
                select not version.encrypted from kl_internal.current_version(v_state.id) as version
            )
    ),
    -- The reads that earlier calls recorded for this slice.
    recorded as materialized (
        select earlier.*
        from kl_internal.state_reads as earlier
        where earlier.state_id = v_state.id and earlier.slice = v_slice
    ),
    -- One row for each read that is in "given" or "stored", or in "recorded" and not ended. The row
    -- from "given" takes precedence.
    reads as (
        select distinct on (read.address, read.reads_state) read.*
        from (
            select given.*, true as is_given from given
            union all
            select earlier.address, earlier.reads_state, earlier.config_address, false
            from recorded as earlier
            where not earlier.ended
            union all
            select stored.*, false from stored
        ) as read
        order by read.address, read.reads_state, read.is_given desc
    )
    insert into kl_internal.state_reads as existing (
        state_id, address, reads_state, slice, config_address, outputs, stored, ended, version_no
    )
    select
        v_state.id, read.address, read.reads_state, v_slice, read.config_address,
        case
            -- Use only the caller's output names if its list is complete, or if the read is new or
            -- had ended, and so has no earlier names to keep.
            when p_complete or earlier.ended is not false then block.outputs
            -- A partial list is added to the recorded outputs. If either list is null, which means
            -- all outputs, the result is null.
            when block.outputs is not null and earlier.outputs is not null
                then array(select distinct unnest(block.outputs || earlier.outputs) order by 1)
        end,
        stored.address is not null, verdict.ended, v_state.version_no
    from reads as read
    left join blocks as block on block.block = read.config_address
    left join recorded as earlier
        on earlier.address = read.address and earlier.reads_state = read.reads_state
    left join stored on stored.address = read.address and stored.reads_state = read.reads_state
    -- Decide whether each read has ended. Null means that this call says nothing new about it.
    cross join lateral (
        select case
            -- The caller lists the read, so it is active.
            when read.is_given then false
            -- The caller lists the same data source with another state, so this read has ended.
            when read.address in (select given.address from given) then true
            -- The caller omits the block or this instance. Only a complete list ends the read.
            when block.block is null or block.instances is not null then nullif(p_complete, false)
            -- The caller lists the block without its instances. Leave the record unchanged if the
            -- read has ended, or its data source has been removed from the state. Any other read of
            -- the block is active.
            when earlier.ended or earlier.stored and stored.address is null then null
            else false
        end
    ) as verdict (ended)
    where verdict.ended is not null
    on conflict (state_id, address, reads_state, slice) do update
    set outputs = excluded.outputs, stored = excluded.stored, ended = excluded.ended,
        version_no = excluded.version_no,
        -- Reset read_since if the read had ended.
        read_since = case when existing.ended then excluded.read_since else existing.read_since end;
    -- Register the states that were read, so that their secrets are masked in this state. Include
    -- ended reads, because old versions still contain the values.
    perform kl_internal.record_upstreams(v_state.id, array(
        select read.reads_state
        from kl_internal.state_reads as read
        where read.state_id = v_state.id
    ));
    perform kl_internal.record_used_outputs(v_state.id, p_reads, p_complete, v_paths);
    -- If lock_state_row created the state only for this call, remove it again.
    perform kl_internal.forget_unwritten(v_state);
end;
$$;

comment on function kl.record_state_reads(text, jsonb, boolean, text) is
'Record which outputs of other states the configuration of a state, or of a slice, reads.

p_reads: [{"block", "outputs", "instances"}] for terraform_remote_state blocks. outputs: names, or
null for all. instances: {ADDRESS: STATE}, or null to keep the recorded ones. p_complete: the
configuration is applied and reads nothing else, so all other reads end. If p_complete is false,
reads that are not listed stay active. See kl.remote_state_reads. A sensitive output that the
configuration does not use causes no masking in the objects of this state.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL205, KL206, KL309.
Tags: private, repeatable.';

-- The recorded reads of root modules that still exist. This leaves out the reads of deleted slices.
create or replace view kl_internal.root_reads as
select read.*
from kl_internal.state_reads as read
-- The planner assumes that "case ... end is not null" keeps nearly all rows, so this wrapper keeps
-- the condition from lowering the row estimate.
where case when read.slice = '' or exists (
    select
    from kl_internal.slices as slice
    where slice.state_id = read.state_id and slice.name = read.slice and slice.permanent
) then true end is not null;

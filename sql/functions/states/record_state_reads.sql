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
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(
        p_state, p_create => true, p_permission => 'finish', p_slice => p_slice
    );
    v_paths kl_internal.paths := (kl_internal.find_slice(v_state.id, p_slice)).writes;
    v_slice text := case p_slice when 'rest' then '' else p_slice end;
begin
    perform kl_internal.require_own_run(v_state.id);
    perform kl_internal.require_release();
    with blocks as materialized (
        select b.*
        from jsonb_to_recordset(p_reads) as b (block text, outputs text[], instances jsonb)
    ),
    given as materialized (
        select i.key as address, i.value as reads_state, b.block as config_address
        from blocks as b
        cross join lateral jsonb_each_text(b.instances) as i
    ),
    stored as materialized (
        select c.address, c.reads_state, kl_internal.path_address(c.config_path) as config_address
        from kl_internal.computed_resources as c
        where c.state_id = v_state.id and c.type = 'terraform_remote_state' and v_paths @> c.path
            and c.reads_state is not null
            and (select not v.encrypted from kl_internal.current_version(v_state.id) as v)
    ),
    recorded as materialized (
        select r.*
        from kl_internal.state_reads as r
        where r.state_id = v_state.id and r.slice = v_slice
    ),
    reads as (
        select distinct on (a.address, a.reads_state) a.*
        from (
            select g.*, true as is_given from given as g
            union all
            select r.address, r.reads_state, r.config_address, false
            from recorded as r
            where not r.ended
            union all
            select s.*, false from stored as s
        ) as a
        order by a.address, a.reads_state, a.is_given desc
    )
    insert into kl_internal.state_reads as t (
        state_id, address, reads_state, slice, config_address, outputs, stored, ended, version_no
    )
    select
        v_state.id, a.address, a.reads_state, v_slice, a.config_address,
        case
            when p_complete or r.ended is not false then b.outputs
            when b.outputs is not null and r.outputs is not null
                then array(select distinct unnest(b.outputs || r.outputs) order by 1)
        end,
        s.address is not null, j.ended, v_state.version_no
    from reads as a
    left join blocks as b on b.block = a.config_address
    left join recorded as r on r.address = a.address and r.reads_state = a.reads_state
    left join stored as s on s.address = a.address and s.reads_state = a.reads_state
    -- ended is null if these reads say nothing new about the data source.
    cross join lateral (
        select case
            when a.is_given then false
            when a.address in (select g.address from given as g) then true  -- it has another URL
            when b.block is null or b.instances is not null then nullif(p_complete, false)
            when r.ended or r.stored and s.address is null then null  -- it stays hidden
            else false
        end
    ) as j (ended)
    where j.ended is not null
    on conflict (state_id, address, reads_state, slice) do update
    set outputs = excluded.outputs, stored = excluded.stored, ended = excluded.ended,
        version_no = excluded.version_no,
        read_since = case when t.ended then excluded.read_since else t.read_since end;
    perform kl_internal.record_upstreams(v_state.id, array(
        select r.reads_state from kl_internal.state_reads as r where r.state_id = v_state.id
    ));
    perform kl_internal.record_used_outputs(v_state.id, p_reads, p_complete, v_paths);
    perform kl_internal.forget_unwritten(v_state);
end;
$$;

comment on function kl.record_state_reads(text, jsonb, boolean, text) is
'Record which outputs of other states the configuration of a state, or of a slice, reads.

p_reads: [{"block", "outputs", "instances"}] for terraform_remote_state blocks. outputs: names, or
null for all. instances: {ADDRESS: STATE}, or null to keep the recorded ones. p_complete: the
configuration reads nothing else, and is applied; without it, other reads stay. See
kl.remote_state_reads. Sensitive outputs that it does not use mask nothing in its objects.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL205, KL206, KL309.';

-- The recorded reads of root modules that still exist: a deleted slice has none.
create or replace view kl_internal.root_reads as
select r.*
from kl_internal.state_reads as r
where case when r.slice = '' or exists (
    select
    from kl_internal.slices as c
    where c.state_id = r.state_id and c.name = r.slice and c.permanent
) then true end is not null;

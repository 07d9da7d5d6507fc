create or replace function kl.narrow_slice(
    p_state  text,
    p_slice  text,
    p_writes text[],
    p_reads  text[],
    p_edges  jsonb default null
)
returns boolean
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(p_state, true, 'state:read');
    v_slice kl_internal.slices%rowtype := kl_internal.require_slice(v_state.id, p_slice);
    v_all   text[] := v_slice.writes || v_slice.reads || v_slice.seen;
    v_fresh boolean;
begin
    if v_slice.narrower is null and (v_slice.writes, v_slice.reads) = (p_writes, p_reads) then
        return false;  -- a repeated request, whose first result is lost
    end if;
    -- Otherwise a reader could make a colleague's apply drop what it writes.
    if v_slice.narrower is distinct from (kl_internal.caller()).principal or exists (
        select from kl_internal.reservations as r
        where r.state_id = v_state.id and r.slice = p_slice and not r.waits
    ) or exists (
        select kl_internal.config_path(given.address)
        from unnest(p_writes || p_reads) as given (address)
        except
        select kl_internal.config_path(own.address) from unnest(v_all) as own (address)
    ) then
        raise exception using
            errcode = 'KL001', detail = json_build_object('slice', p_slice),
            message = 'the slice of a plan can be narrowed only once, by its creator, while it is '
                'unlocked, and to addresses that it contains';
    end if;
    v_fresh := (kl_internal.slice_head(v_state.id, v_state.version_no, p_slice)).serial
        = v_slice.serial;
    update kl_internal.slices as s
    set writes = p_writes, reads = p_reads, narrower = null,
        seen = array(select unnest(v_all) except select unnest(p_writes || p_reads))
    where s.state_id = v_state.id and s.name = p_slice;
    if p_edges is not null then
        update kl_internal.slices as slice
        set keyed_blocks = kl_internal.blocks_read_by_key(v_state.id, p_writes, p_reads, p_edges),
            key_reads = (
                select jsonb_object_agg(instance.key, instance.value)
                from jsonb_each(kl_internal.reads_by_instance(p_edges)) as instance
                where instance.key in (
                    select coalesce(kl_internal.first_instance(written.address), written.address)
                    from unnest(p_writes) as written (address)
                )
            )
        where slice.state_id = v_state.id and slice.name = p_slice;
    end if;
    return v_fresh
        and (kl_internal.slice_head(v_state.id, v_state.version_no, p_slice)).serial
            = v_slice.serial;
end;
$$;

comment on function kl.narrow_slice(text, text, text[], text[], jsonb) is
'Narrow the slice of a finished plan, so that it reserves only the plan''s changes and their
dependencies.

p_writes may have instances of its blocks. p_reads may have a block in one module instance: the
objects in that instance then need no lock on the rest of the block. With p_edges, as for
kl.dependency_closure, the same holds for any block of which p_reads has all instances in that
closure. The slice''s other objects stay
visible to Terraform. Returns false if the objects that it reserves, or did before, have changed
since it was created, or if the request is repeated: the plan must then be discarded.
Locks: state row. Raises: KL001, KL101, KL102, KL205, KL206.';

-- The configuration paths of the blocks for which p_reads has every instance that the edges lead
-- to. A lock still takes any other stored dependency whole (kl_internal.lock_paths).
create or replace function kl_internal.blocks_read_by_key(
    p_state_id uuid,
    p_writes   text[],
    p_reads    text[],
    p_edges    jsonb
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with claimed as (
        select kl_internal.config_path(given.address) as path, array_agg(given.address) as addresses
        from unnest(p_reads) as given (address)
        where strpos(given.address, '[') > 0
        group by 1
    )
    select array(
        select claimed.path
        from claimed
        join kl_internal.follow_edges(p_state_id, p_writes, p_edges) as needed
            on kl_internal.range_below(kl_internal.address_path(needed.address)) @> claimed.path
        -- For a block in a module, this is its address inside each instance of that module.
        cross join lateral substr(
            kl_internal.path_address(claimed.path), length(needed.address) + 1
        ) as inside (address)
        group by claimed.path
        having bool_and(needed.instances is not null and claimed.addresses @> array(
            select instance.address || inside.address
            from unnest(needed.instances) as instance (address)
        ))
    );
$$;

create or replace function kl.narrow_slice(
    p_state  text,
    p_slice  text,
    p_writes text[],
    p_reads  text[]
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
    return v_fresh
        and (kl_internal.slice_head(v_state.id, v_state.version_no, p_slice)).serial
            = v_slice.serial;
end;
$$;

comment on function kl.narrow_slice(text, text, text[], text[]) is
'Narrow the slice of a finished plan, so that it reserves only the plan''s changes and their
dependencies.

p_writes may have instances of its blocks. p_reads may have a block in one module instance: the
objects in that instance then need no lock on the rest of the block. The slice''s other objects stay
visible to Terraform. Returns false if the objects that it reserves, or did before, have changed
since it was created, or if the request is repeated: the plan must then be discarded.
Locks: state row. Raises: KL001, KL101, KL102, KL205, KL206.';

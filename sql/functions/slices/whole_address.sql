-- The rule: a state with named slices takes no apply at its whole address. No root module declares
-- all of its objects, so such an apply would destroy those of the other slices.
--
-- A scoped plan of that address locks a temporary slice, which therefore records the address of its
-- root module. The slice "rest" outlasts the named ones, and does not count.
--
-- Plans and repairs still work. So do the clients of the state engine protocol, which name each
-- object that they delete.

-- Return why an apply through p_slice is refused, or null if it is not.
create or replace function kl_internal.whole_address_refusal(p_state_id uuid, p_slice text)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_named constant text[] := kl_internal.named_slices(p_state_id);
begin
    if v_named = '{}' then
        return null;
    elsif p_slice <> '' and not exists (
        select
        from kl_internal.slices as plan
        where plan.state_id = p_state_id and plan.name = p_slice and not plan.permanent
            and plan.root_slice = ''
    ) then
        return null;
    end if;
    return format(
        'this state has slices (%s), and an apply of the whole state could destroy their objects;'
            ' append ?slice=rest, or the slice of this root module, to the addresses of the'
            ' backend, remove the blocks that belong to other slices, and run:'
            ' terraform init -reconfigure',
        kl_internal.name_some(v_named)
    );
end;
$$;

-- The names of a state's permanent slices, without "rest".
create or replace function kl_internal.named_slices(p_state_id uuid)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        select slice.name
        from kl_internal.slices as slice
        where slice.state_id = p_state_id and slice.permanent and slice.name <> 'rest'
        order by slice.name
    );
end;
$$;

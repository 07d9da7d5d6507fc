-- The rule: a state with named slices takes no apply at its whole address. No root module declares
-- all of its objects, so such an apply would destroy those of the other slices.
--
-- A scoped plan of that address locks a temporary slice, which therefore records the address of its
-- root module. The slice "rest" outlasts the named ones, and does not count.
--
-- Plans and repairs still work. An apply without a lock reaches the server only after it has
-- changed the cloud, so its state is stored.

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

-- Apply the rule to a run of the state engine protocol that wants to write p_addresses. kl state
-- edit is a repair. Raises: KL308.
create or replace function kl_internal.require_named_slice(
    p_run       kl_internal.apply_runs,
    p_addresses text[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_named text[];
begin
    if p_addresses = '{}' or p_run.root_slice <> '' or p_run.info ->> 'command' = 'state edit' then
        return;
    end if;
    v_named := kl_internal.named_slices(p_run.state_id);
    if v_named <> '{}' then
        raise exception using
            errcode = 'KL308', detail = json_build_object('addresses', p_addresses[:100]),
            message = format(
                'this state has slices (%s), and an apply of the whole state could destroy their'
                    ' objects; append ?slice=rest, or the slice of this root module, to state_url',
                kl_internal.name_some(v_named)
            );
    end if;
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

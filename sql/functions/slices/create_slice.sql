create or replace function kl.create_slice(
    p_state      text,
    p_slice      text,
    p_writes     text[],
    p_reads      text[] default '{}',
    p_seen       text[] default '{}',
    p_permanent  boolean default true,
    p_hidden     text[] default '{}',
    p_root_slice text default ''
)
returns text
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(
        p_state, p_create => not p_permanent,
        p_permission => case when p_permanent then 'state:write' else 'state:read' end
    );
begin
    perform kl_internal.refuse_encrypted(kl_internal.current_version(v_state.id));
    if p_slice !~ '^[A-Za-z0-9][A-Za-z0-9_-]{0,99}$' or p_slice = 'rest' then
        raise exception using
            errcode = 'KL001', detail = json_build_object('slice', p_slice),
            message = format(
                'invalid slice name "%s": use letters, digits, "-" and "_"; the name "rest" is '
                    'reserved', p_slice
            );
    end if;
    if p_permanent and p_hidden <> '{}' then
        raise exception using
            errcode = 'KL001', message = 'only a temporary slice can hide instances', detail = '{}';
    end if;
    perform kl_internal.require_slice_addresses(p_writes, p_reads || p_seen);

    if p_permanent then
        perform kl_internal.refuse_overlap(v_state.id, p_slice, p_writes);
        perform kl_internal.change_rest(v_state);
        perform kl_internal.record_event(
            v_state.id, 'create_slice', json_build_object('slice', p_slice, 'addresses', p_writes)
        );
    end if;

    delete from kl_internal.slices as s
    where s.state_id = v_state.id and kl_internal.is_forgotten(s);
    insert into kl_internal.slices (
        state_id, name, permanent, writes, reads, seen, serial_no, actor, narrower, base_no, hidden,
        root_slice
    )
    values (
        v_state.id, p_slice, p_permanent, p_writes, p_reads, p_seen, v_state.version_no,
        kl_internal.actor(), case when not p_permanent then (kl_internal.caller()).principal end,
        v_state.version_no, p_hidden, p_root_slice
    );
    return p_slice;
exception
    when unique_violation then
        raise exception using
            errcode = 'KL001', message = format('slice "%s" exists already', p_slice),
            detail = json_build_object('slice', p_slice);
end;
$$;

comment on function kl.create_slice(text, text, text[], text[], text[], boolean, text[], text) is
'Create a slice: a named subset of a state that Terraform can use as a separate state.

p_writes: the modules, resources and outputs that may change. p_reads: their dependencies. p_seen:
addresses that only outputs depend on. A permanent slice has its own configuration and needs only
p_writes. A temporary slice serves one scoped plan. Returns the name of the slice.
Once a permanent slice exists, the slice "rest" contains everything else. The permission
state:read is enough to create a temporary slice, but not to write to it. p_hidden: the instances
to leave out of a temporary slice, although the other addresses cover them.
p_root_slice: for a temporary slice, the permanent slice of the root module that plans. A state with
permanent slices takes no apply without one.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL201, KL206, KL303, KL308.
Tags: public, repeatable.';

-- Check that p_writes is not empty, and that all addresses are valid and have no instance keys.
-- p_others: the addresses that the slice only reads. Raises: KL001.
create or replace function kl_internal.require_slice_addresses(p_writes text[], p_others text[])
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_address text;
begin
    if coalesce(p_writes, '{}') = '{}' then
        raise exception using
            errcode = 'KL001', message = 'a slice needs at least one address', detail = '{}';
    end if;
    foreach v_address in array p_writes || p_others loop
        if v_address !~ '^(module\.[^.\[\s*]+(\.|$))*((data\.)?[^.\[\s*]+\.[^.\[\s*]+)?$'
            or coalesce(v_address, '') = ''
        then
            raise exception using
                errcode = 'KL001', detail = json_build_object('address', v_address),
                message = format(
                    'invalid address "%s": a slice takes modules, resources and outputs without '
                        'instance keys', v_address
                );
        end if;
    end loop;
end;
$$;

-- Raises: KL308 if p_writes overlaps a permanent slice other than p_slice and "rest".
create or replace function kl_internal.refuse_overlap(
    p_state_id uuid,
    p_slice    text,
    p_writes   text[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_taken record;
begin
    select s.name, a.address into v_taken
    from kl_internal.slices as s
    cross join lateral unnest(s.writes || s.made) as a (address)
    where s.state_id = p_state_id and s.permanent and s.name not in ('rest', p_slice)
        and kl_internal.paths_below(array[a.address]) && kl_internal.paths_below(p_writes)
    limit 1;
    if found then
        raise exception using
            errcode = 'KL308', detail = json_build_object('slice', v_taken.name),
            message = format('slice "%s" already contains %s', v_taken.name, v_taken.address);
    end if;
end;
$$;

-- Whether a temporary slice is unlocked and over 30 days old, so that its plan counts as abandoned.
create or replace function kl_internal.is_forgotten(p_slice kl_internal.slices)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select not p_slice.permanent and p_slice.created_at < now() - interval '30 days'
        and not kl_internal.is_slice_locked(p_slice);
$$;

-- Create the slice "rest", or raise its serial to make its saved plans stale. Call this before
-- "rest" gains or loses addresses.
--
-- Raises: KL303 while an apply has locked "rest". That apply has read the old set of objects, so
-- its next save would fail, and a later one would drop the objects that "rest" has gained.
-- The same under a manual lock, which stops every change of the state.
create or replace function kl_internal.change_rest(p_state kl_internal.states)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_writers constant kl_internal.conflict[] := array(
        select conflict
        from kl_internal.find_conflicts(p_state.id, '', '{}', kl_internal.all_paths()) as conflict
        where (conflict.slice = 'rest' or kl_internal.lock_reason(conflict.info) is not null)
            and not conflict.waits
        limit 1
    );
begin
    if cardinality(v_writers) > 0 then
        perform kl_internal.raise_conflict(v_writers);
    end if;
    perform kl_internal.store_serials(p_state.id, '{rest}');

    insert into kl_internal.slices as s (
        state_id, name, permanent, writes, reads, seen, serial_no, actor
    )
    values (p_state.id, 'rest', true, '{}', '{}', '{}', p_state.version_no, kl_internal.actor())
    on conflict (state_id, name) do update set serial = s.serial + 1;
end;
$$;

create or replace function kl.sibling_roots(p_states text[])
returns table (name text, slice text, repository uuid, directory text, has_resources boolean)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place record := kl_internal.find_place(p_states[1], 'state:read');
begin
    return query
    with found as materialized (
        select s.state_name, s.short_name, s.encrypted, s.object_count + s.output_count as size, m.*
        from kl_internal.secured_states as s
        join kl_internal.root_modules as m on m.state_id = s.state_id
        join kl_internal.states as i on i.id = s.state_id
        where i.environment_id = v_place.environment_id
    )
    select f.short_name, f.slice, f.repository, f.directory, f.encrypted or exists (
        select
        from kl_internal.open_objects(
            f.state_id, (kl_internal.find_slice(f.state_id, f.slice)).writes
        ) as o
        cross join lateral kl_internal.block_of(f.state_id, o.block) as b
        where b.mode = 'managed'
    )
    from found as f
    where f.repository in (
        select g.repository
        from found as g
        where g.state_name in (
            select kl.unqualified_name(n.state) from unnest(p_states) as n (state)
        )
    ) and f.size > 0 and (f.slice = '' or exists (
        select from kl_internal.slices as c where c.state_id = f.state_id and c.name = f.slice
    ))
    order by f.short_name, f.slice;
end;
$$;

comment on function kl.sibling_roots(text[]) is
'List the states whose root modules kl plan -recursive has found in the same repository as those of
the given states.

All states must be in one environment. Empty states are left out, and so are those that the caller
may not read. has_resources: false if only data sources and outputs are left.
Raises: KL001, KL101, KL102, KL206, KL310.
Tags: private.';

create or replace function kl.record_root(
    p_state      text,
    p_repository uuid,
    p_directory  text,
    p_slice      text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
begin
    perform kl_internal.require_release();
    perform kl_internal.find_slice(v_state_id, p_slice);
    -- When recording the root module of the whole state (slice ''), delete the records of its
    -- slices' root modules, and vice versa.
    delete from kl_internal.root_modules as m
    where m.state_id = v_state_id and (m.slice = '') <> (p_slice = '');
    insert into kl_internal.root_modules (state_id, slice, repository, directory)
    values (v_state_id, p_slice, p_repository, p_directory)
    on conflict (state_id, slice) do update
    set repository = excluded.repository, directory = excluded.directory;
end;
$$;

comment on function kl.record_root(text, uuid, text, text) is
'Record the repository directory that contains the root module of a state or slice.

p_repository: any ID that the root modules of the repository share. See kl.sibling_roots.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206, KL309.
Tags: private, repeatable.';

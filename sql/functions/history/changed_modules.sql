create or replace function kl.changed_modules(
    p_state text,
    p_from  text default 'previous',
    p_to    text default 'current'
)
returns table (module text, added bigint, changed bigint, removed bigint)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
begin
    return query
    select
        kl_internal.config_module(b), sum(c.added)::bigint, sum(c.changed)::bigint,
        sum(c.removed)::bigint
    from (
        select
            c.block, count(*) filter (where c.old_id is null) as added,
            count(*) filter (where c.old_id + c.new_id is not null) as changed,
            count(*) filter (where c.new_id is null) as removed
        from kl_internal.find_two_versions(v_state, p_from, p_to) as v
        cross join lateral kl_internal.followed_changes(v_state.id, v.from_no, v.to_no, v.others)
            as c
        group by c.block
    ) as c
    cross join lateral kl_internal.block_of(v_state.id, c.block) as b
    where b.mode <> 'output'
    group by 1
    order by sum(c.added + c.changed + c.removed) desc, 1;
end;
$$;

comment on function kl.changed_modules(text, text, text) is
'Count the objects that were added, changed and removed between two versions, by module.

p_from, p_to: as for kl.diff_versions, which lists the objects themselves. module: the module''s
address without instance keys, or null for the root module. A moved object counts as changed.
Raises: KL001, KL101, KL102, KL201, KL202, KL206.
Tags: analysts, report.';

-- Return the address of the module that contains a block, with its instance keys removed:
-- module.app["eu"].module.db becomes module.app.module.db. Returns null for the root module.
create or replace function kl_internal.config_module(p_block kl_internal.blocks)
returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select case
        when strpos(p_block.module, '[') = 0 then p_block.module
        else kl_internal.path_address(kl_internal.config_path(p_block.module))
    end;
$$;

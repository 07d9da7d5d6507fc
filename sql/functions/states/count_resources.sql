create or replace function kl.count_resources(p_state text)
returns table (
    module      text,
    type        text,
    version_no  bigint,
    changed_at  timestamptz,
    drifted     boolean,
    held_by     text,
    resources   bigint
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
begin
    perform kl_internal.find_clear_version(v_state, 'current');
    return query
    with locks as materialized (
        select held.writes, held.author
        from kl_internal.credited_reservations as held
        where held.state_id = v_state.id and not held.waits
            and (held.expires_at is null or held.expires_at > clock_timestamp())
    )
    select
        kl_internal.config_module(b), b.type, o.opened_no, v.created_at, o.drifted, o.held_by,
        sum(o.resources)::bigint
    from (
        select
            o.block, o.opened_no, d.path is not null as drifted,
            locks.author as held_by, count(*) as resources
        from kl_internal.objects as o
        left join (
            select distinct d.path
            from kl_internal.drift as d
            where d.open_state = v_state.id and d.kind in ('changed', 'deleted')
        ) as d on d.path = o.path
        left join locks on locks.writes @> o.path
        where o.state_id = v_state.id and o.closed_no is null and o.deposed is null
        group by 1, 2, 3, 4
    ) as o
    join kl_internal.blocks as b
        on b.state_id = v_state.id and b.digest = o.block and b.mode <> 'output'
    join kl_internal.state_versions as v
        on v.state_id = v_state.id and v.version_no = o.opened_no
    group by 1, 2, 3, 4, 5, 6
    order by 1 nulls first, 2, 3;
end;
$$;

comment on function kl.count_resources(text) is
'Count the resources of a state, grouped by module, type, last change, drift and reservation holder.

module: the module''s address without instance keys. version_no, changed_at: the version that last
changed the counted resources. held_by: who has reserved them for writing, as in the column author
of kl.holders. Deposed objects are not counted.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL206.
Tags: analysts, report.';

-- Return the gone objects that nothing confirms: the refresh of version p_from_no found no other
-- object of their type under the same provider address. Each permanent slice has its own provider
-- blocks, so an object of another slice confirms nothing.
create or replace function kl_internal.unconfirmed_deletions(
    p_state_id uuid,
    p_from_no  bigint,
    p_paths    kl_internal.paths,
    p_gone     bigint[],
    p_doubtful bigint[],
    p_skipped  bigint[]
)
returns bigint[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with slices as materialized (
        select s.name, (kl_internal.find_slice(p_state_id, s.name)).writes as paths
        from kl_internal.slices as s
        where s.state_id = p_state_id and s.permanent
    )
    select coalesce(array_agg(a.id), '{}')
    from (
        select
            o.id, o.closed_no,
            bool_and(g.id is not null) over (
                partition by b.type, coalesce(o.provider, b.provider),
                    (select min(s.name) from slices as s where s.paths @> o.path)
            ) as all_gone
        from kl_internal.objects_at(p_state_id, p_from_no, p_paths) as o
        join kl_internal.blocks as b
            on b.state_id = o.state_id and b.digest = o.block and b.mode = 'managed'
        left join unnest(p_gone) as g (id) on g.id = o.id
        where p_gone <> '{}' and o.id not in (select unnest(p_skipped))
            and kl_internal.needs_witness(coalesce(o.provider, b.provider))
    ) as a
    where a.closed_no is null and (a.all_gone or a.id in (select unnest(p_doubtful)));
$$;

-- The providers time and tls have no account, region or directory that could be wrong. They report
-- an object as gone when it has expired, and only its removal makes Terraform create the next one.
create or replace function kl_internal.needs_witness(p_provider text)
returns boolean
language sql immutable parallel safe
as $$
    select coalesce(kl_internal.common_name(p_provider), '')
        !~ 'provider\["registry\.terraform\.io/hashicorp/(time|tls)"\]';
$$;

-- List objects as deleted although they stay in the state: their drift has kind "deleted" and an
-- after_id. If a refresh finds such an object again, its earlier drift is restored. A doubtful
-- deletion does not replace drift of kind "changed": the provider may have read another account.
create or replace function kl_internal.record_unconfirmed(
    p_state_id   uuid,
    p_version_no bigint,
    p_from_no    bigint,
    p_paths      kl_internal.paths,
    p_unconfirmed bigint[],
    p_doubtful   bigint[],
    p_skipped    bigint[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    -- There are few of them, but there may be much other drift: look them up by index, whatever the
    -- row estimates.
    with kept as materialized (
        select m.id, m.kind, m.before_id, m.after_id
        from kl_internal.drift as m
        where m.open_state = p_state_id and m.kind = 'deleted' and m.after_id is not null
            and p_paths @> m.path and m.after_id not in (select unnest(p_unconfirmed || p_skipped))
    ),
    found_again as materialized (
        select
            m.id, m.before_id = m.after_id as is_same,
            case
                when m.before_id = m.after_id then m.kind
                else kl_internal.drift_kind(
                    p_state_id, b.body, n.body, t.type, coalesce(n.provider, t.provider)
                )
            end as kind
        from kept as m
        cross join lateral (
            select b.body
            from kl_internal.objects as b
            where b.state_id = p_state_id and b.id = m.before_id
            offset 0
        ) as b
        cross join lateral (
            select n.body, n.provider, n.block
            from kl_internal.objects as n
            where n.state_id = p_state_id and n.id = m.after_id and n.opened_no <= p_from_no
            offset 0
        ) as n
        cross join lateral (
            select t.type, t.provider
            from kl_internal.blocks as t
            where t.state_id = p_state_id and t.digest = n.block
            offset 0
        ) as t
    )
    update kl_internal.drift as d
    set kind = f.kind, found_no = case when f.is_same then d.found_no else p_version_no end,
        settled_no = case when f.is_same then p_version_no end,
        settled_by = case when f.is_same then 'refresh' end,
        settled_at = case when f.is_same then clock_timestamp() end
    from found_again as f
    where d.state_id = p_state_id and d.id = f.id;

    with unconfirmed as materialized (
        select o.id, o.path, o.address, o.deposed
        from unnest(p_unconfirmed) as m (id)
        join kl_internal.objects as o on o.state_id = p_state_id and o.id = m.id
    ),
    known as (
        update kl_internal.drift as d
        set kind = 'deleted', found_no = p_version_no, left_no = null
        from unconfirmed as m
        where d.open_state = p_state_id and d.path = m.path and d.after_id = m.id
            and d.kind <> 'deleted'
            and (d.kind <> 'changed' or m.id not in (select unnest(p_doubtful)))
    )
    insert into kl_internal.drift (
        state_id, path, address, deposed, kind, before_id, after_id, found_no
    )
    select p_state_id, m.path, m.address, m.deposed, 'deleted', m.id, m.id, p_version_no
    from unconfirmed as m
    where not exists (
        select
        from kl_internal.drift as d
        where d.open_state = p_state_id and d.path = m.path and d.after_id = m.id
    );
end;
$$;

create or replace function kl.resource_timeline(p_state text, p_address text)
returns table (
    address            text,
    deposed_key        text,
    status             text,
    create_version_no  bigint,
    create_serial      numeric,
    created_at         timestamptz,
    source             text,
    actor              text,
    run_id             text,
    delete_version_no  bigint,
    deleted_at         timestamptz,
    delete_source      text,
    delete_actor       text,
    changed_parts      text[],
    changes            jsonb,
    tainted            boolean,
    attributes         jsonb,
    path               text,
    cut_off            boolean
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state     kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
    v_path      text := kl_internal.find_path(v_state, p_address);
    v_encrypted boolean := (kl_internal.current_version(v_state.id)).encrypted;
begin
    return query
    with lives as (
        -- One row for each revision of each object. opened_by identifies the change that wrote the
        -- revision, and closed_by the change that replaced or removed it. Each is the ID of a run,
        -- which may have saved several versions, or the version number if there was no run.
        select
            c.*, e.created_at as closed_at, e.source as closed_source, e.actor as closed_actor,
            coalesce(c.run_id, c.opened_no::text) as opened_by,
            coalesce(e.run_id, e.version_no::text) as closed_by
        from kl_internal.history_below(v_state.id, v_path) as h
        cross join lateral kl_internal.content_of(h.state_id, h.id) as c
        left join kl_internal.state_versions as e
            on e.state_id = v_state.id and e.version_no = c.closed_no
    ),
    ordered as (
        select
            l.*, lead(l.opened_by) over w as next_opened_by,
            lag(l.closed_by) over w as last_closed_by,
            lag(l.document) over w as last_document, lag(l.compared) over w as last_compared,
            lag(l.provider) over w as last_provider,
            lag(l.dependencies) over w as last_dependencies,
            l.digest = lag(l.digest) over w and l.source = 'apply' and exists (
                select
                from kl_internal.version_of(l.state_id, l.opened_no) as version
                where kl_internal.is_rewrite(version.source, version.operation)
            ) as is_rewrite
        from lives as l
        -- Skip intermediate revisions, which the same apply wrote and then replaced or removed.
        where l.closed_by is distinct from l.opened_by
        window w as (partition by l.path order by l.opened_no)
    )
    select
        o.address, o.deposed,
        case
            when o.closed_no is null and v_encrypted then 'encrypted'
            when o.closed_no is not null and o.next_opened_by = o.closed_by then 'superseded'
            when o.closed_no is not null then 'removed'
            when o.last_closed_by <> o.opened_by and not c.cut_off then 'restored'
            when o.last_closed_by is not null and o.source = 'rollback' then 'restored'
            else 'current'
        end,
        o.opened_no, o.serial, o.created_at, o.source, o.actor, o.run_id,
        o.closed_no, o.closed_at, o.closed_source, o.closed_actor,
        p.parts,
        case when 'attributes' = any (p.parts) then
            kl_internal.value_changes(v_state.id, o.provider, o.type, o.last_compared, o.compared)
        end,
        o.document @> '{"status": "tainted"}', o.attributes, o.path, c.cut_off
    from ordered as o
    cross join lateral (
        select o.last_closed_by is distinct from o.opened_by and exists (
            select
            from kl_internal.state_versions as v
            where v.state_id = v_state.id and v.version_no = o.opened_no - 1 and v.pruned
        )
    ) as c (cut_off)
    cross join lateral (
        select case
            when o.is_rewrite then '{replaced}'
            when o.last_closed_by = o.opened_by then kl_internal.changed_parts(
                o.last_document, o.last_provider, o.last_dependencies,
                o.document, o.provider, o.dependencies
            )
        end
        offset 0
    ) as p (parts)
    order by o.path collate "C", o.opened_no;
end;
$$;

comment on function kl.resource_timeline(text, text) is
'Show the history of a resource: one row for each change, with the changed attributes.

p_address: an instance, or a resource, module or output. An apply is one change, however often
Terraform saved during it. status: current; restored (added again after a removal, or by a
rollback); superseded (changed later); removed; encrypted (the client encrypts the state now).
changes, changed_parts: as in kl.diff_versions. changed_parts is {replaced} if kl apply has replaced
the object with an equal one. cut_off: kl prune has removed the earlier history, so the object may
be older.
Raises: KL001, KL101, KL102, KL201, KL203, KL206.
Tags: analysts, report.';

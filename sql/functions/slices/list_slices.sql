create or replace function kl.list_slices(p_state text, p_slice text default null)
returns table (
    slice       text,
    permanent   boolean,
    writes      text[],
    reads       text[],
    seen        text[],
    made        text[],
    objects     bigint,
    serial      numeric,
    outdated    boolean,
    lineage     text,
    skipped     text[],
    locked_by   text[],
    lock_ids    text[],
    actor       text,
    created_at  timestamptz,
    superseded  text[],
    seen_changed text[],
    removed_sensitive text[]
)
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select
        s.name, s.permanent, s.writes, s.reads, s.seen, s.made,
        (
            select count(*)
            from kl_internal.open_objects(
                s.state_id, (kl_internal.find_slice(s.state_id, s.name)).writes
            ) as o
            where not starts_with(o.address, 'output.')
        ),
        s.serial,
        s.serial < (
            kl_internal.slice_head(
                s.state_id, (kl_internal.current_version(s.state_id)).version_no, s.name
            )
        ).serial,
        s.lineage, s.skipped,
        array(
            select r.info ->> 'Who'
            from kl_internal.reservations as r
            where r.state_id = s.state_id and r.slice = s.name and not r.waits
        ),
        array(
            select r.holder
            from kl_internal.reservations as r
            where r.state_id = s.state_id and r.slice = s.name and not r.waits
        ),
        s.actor, s.created_at, s.superseded,
        case when s.superseded && s.skipped then kl_internal.changed_seen(s) end,
        kl_internal.removed_sensitive_outputs(s)
    from kl_internal.slices as s
    where s.state_id = (kl_internal.find_state(p_state, 'state:read', coalesce(
        p_slice, (kl_internal.find_place(p_state, 'state:read', p_any_slice => true)).slice
    ))).id and s.name = coalesce(p_slice, s.name) and (
        select kl_internal.may('state:read', t.environment_id, t.name, s.name)
        from kl_internal.states as t
        where t.id = s.state_id
    )
    order by s.permanent desc, s.name;
$$;

comment on function kl.list_slices(text, text) is
'List the slices of a state, with their writable addresses, object counts and locks.

p_slice: only this slice. permanent: false for a slice that serves one scoped plan.
writes: the addresses that the slice may change. reads: their dependencies. seen: the addresses that
only its outputs depend on.
outdated: another client has changed an object in writes or reads since the slice''s last write.
made: blocks outside the column writes that joined the slice because its upload created them, or
because a move, undo or rollback put its objects there.
skipped: the outputs that the last write left out, because they were computed from values that had
changed, or because another client had written them.
superseded: the outputs that another client had deleted, or had changed although the slice''s plan
did not change them. The slice''s last write kept the other client''s result.
seen_changed: the addresses in the column seen whose values have changed since the plan. It is null
unless an output is both skipped and superseded.
removed_sensitive: the outputs in the column writes that were sensitive and no longer exist.
Raises: KL001, KL002, KL101, KL102, KL201, KL206.
Tags: public.';

-- All slices of a state share one namespace for outputs, but each permanent slice has its own
-- configuration, so names can clash.
--
-- Example: the slice net owns the output id, and the slice app uploads an output id too. The whole
-- state keeps net's value. app's value is stored in app's row of the table slices, where it has no
-- history. If net gives up the name, as when an output moves to another slice, the whole state's
-- readers get app's value. Until then, the output is disputed, unless the two values are equal. A
-- request for it fails, and so does Terraform's request for the whole state: a document that merely
-- lacked the output would let a reader take its default. An export has net's value.
create or replace view kl.output_clashes
with (security_barrier)
as
select state.id as state_id, state.name as state_name, clash.slice, clash.name
from kl_internal.visible_states as state
join kl_internal.slice_outputs as clash on clash.state_id = state.id
where clash.equal_id is null;

comment on view kl.output_clashes is
'The outputs of slices that kl.outputs lacks, because another slice had another value for the name.

Each slice still reads its own value. Rename one of the outputs, and apply its slice.';

create or replace function kl.list_output_clashes(p_state text)
returns table (name text, slice text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'outputs:read')).id;
begin
    return query
    select disputed.name, disputed.slice from kl_internal.disputed_outputs(v_state_id) as disputed;
end;
$$;

comment on function kl.list_output_clashes(text) is
'List the outputs of slices for which the whole state has another value.

The permission outputs:read is enough.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- The outputs of slices for which the whole state has another value.
create or replace function kl_internal.disputed_outputs(p_state_id uuid)
returns table (name text, slice text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if not exists (
        select
        from kl_internal.slices as own
        where own.state_id = p_state_id and own.clashing <> '{}'
    ) then
        return;
    end if;
    return query
    select clash.name, own.name
    from kl_internal.states as state
    join kl_internal.slices as own on own.state_id = state.id
    cross join lateral unnest(own.clashing, own.clashing_bodies) as clash (name, body)
    cross join lateral kl_internal.visible_outputs(state.id, state.version_no, '', '{(,)}') as whole
    where state.id = p_state_id and whole.name = clash.name collate "C"
        and whole.body::text <> clash.body::text
    order by 1, 2;
end;
$$;

-- Refuse to pass one slice's value off as the whole state's. p_output: the only output that the
-- caller reads, or null for all. Raises: KL001.
create or replace function kl_internal.require_undisputed(
    p_state_id uuid,
    p_state    text,
    p_output   text default null
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name constant text := (
        select min(disputed.name)
        from kl_internal.disputed_outputs(p_state_id) as disputed
        where p_output is null or disputed.name = p_output
    );
begin
    if v_name is not null then
        raise exception using
            errcode = 'KL001', detail = json_build_object('output', v_name),
            message = format(
                'slices of state %s have different values for the output %s; name a slice, or'
                    ' rename one of the outputs',
                p_state, v_name
            );
    end if;
end;
$$;

-- Return p_changes, the summary of what an upload to p_slice changes. On entry, its field skipped
-- names the uploaded outputs that other slices own. For a permanent slice, move those names to the
-- field clashing, and put the outputs' JSON in clashing_bodies. For a temporary slice, which serves
-- one scoped plan, change nothing. Call this before those outputs are deleted from staged_objects.
create or replace function kl_internal.keep_clashing(
    p_slice   kl_internal.slices,
    p_changes kl_internal.document_changes
)
returns kl_internal.document_changes
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_slice.permanent then
        select
            coalesce(array_agg(substr(s.address, 8) order by s.address collate "C"), '{}'),
            coalesce(array_agg(s.body order by s.address collate "C"), '{}')
        into p_changes.clashing, p_changes.clashing_bodies
        from kl_internal.staged_objects as s
        where s.xact = pg_current_xact_id()
            and s.address in (select 'output.' || unnest(p_changes.skipped));
        p_changes.skipped := '{}';
    end if;
    return p_changes;
end;
$$;

-- Return the outputs that Terraform reads through a slice, or from the whole state, at a version.
-- p_paths: the addresses that the slice covers. If a name clashes, the slice sees its own value.
create or replace function kl_internal.visible_outputs(
    p_state_id   uuid,
    p_version_no bigint,
    p_slice      text,
    p_paths      kl_internal.paths
)
returns table (name text, body json)
language sql stable
as $$
    with own as materialized (
        select c.name, c.body
        from kl_internal.slices as s
        cross join lateral unnest(s.clashing, s.clashing_bodies) as c (name, body)
        where s.state_id = p_state_id and s.name = p_slice and s.serial_no <= p_version_no
    ),
    stored as materialized (
        select b.name, o.body
        from kl_internal.objects_at(
            p_state_id, p_version_no, p_paths * kl_internal.paths_below('{output}')
        ) as o
        cross join lateral kl_internal.block_of(o.state_id, o.block) as b
    ),
    -- The clashing outputs whose owner has given up the name. Their slice takes the name only with
    -- its next save, and Terraform does not save an unchanged state. They have no history, so only
    -- the current version shows them.
    unowned as (
        select distinct on (c.name) c.name, c.body
        from kl_internal.slices as s
        cross join lateral unnest(s.clashing, s.clashing_bodies) as c (name, body)
        where s.state_id = p_state_id and p_slice = ''
            and p_version_no = (
                select state.version_no from kl_internal.states as state where state.id = s.state_id
            )
            and p_paths @> kl_internal.address_path('output.' || c.name)
            and c.name not in (select stored.name from stored)
        order by c.name, s.name
    )
    select stored.name, stored.body from stored where stored.name not in (select own.name from own)
    union all
    select own.name, own.body from own
    union all
    select unowned.name, unowned.body from unowned;
$$;

-- The output names that a slice has written although another slice owns them now. owner: the slice
-- whose value appears in the whole state.
create or replace function kl_internal.output_clashes(p_state_id uuid)
returns table (output text, slice text, owner text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select c.name, s.name, w.name
    from kl_internal.slices as s
    cross join lateral unnest(s.clashing) as c (name)
    cross join lateral kl_internal.address_path('output.' || c.name) as p (path)
    cross join lateral (
        select w.name
        from kl_internal.slices as w
        where w.state_id = s.state_id and w.permanent and w.name <> 'rest'
            and kl_internal.paths_below(w.writes || w.made) @> p.path
        union all
        select 'rest'
        from kl_internal.objects as o
        where o.state_id = s.state_id and o.closed_no is null and o.path = p.path
        limit 1
    ) as w (name)
    where s.state_id = p_state_id and w.name <> s.name
    order by 1, 2;
$$;

-- Compare an uploaded state document with the stored state, or with a slice of it, and return the
-- changes (see new_document_changes below). The client has staged the document's new and changed
-- objects in the table staged_objects. This function deletes from that table the objects that the
-- slice may not write, unless Terraform has just created them.
--
-- p_digests has the digests of all the document's objects, or is null if the client encrypted it.
-- p_slice has four sets of address ranges:
-- - writes: what the slice may change. '{(,)}' is the whole state.
-- - reads: the dependencies of writes.
-- - seen: what only the slice's outputs depend on.
-- - taken: what other permanent slices own. (A temporary slice belongs to a scoped plan.)
-- Raises: KL001, KL307, KL308.
create or replace function kl_internal.find_changes(
    p_state_id   uuid,
    p_slice      kl_internal.slice_paths,
    p_digests    uuid[],
    p_slice_name text default '',
    p_run_id     text default null
)
returns kl_internal.document_changes
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_found   record;
    v_outside record;
    v_row     kl_internal.slices%rowtype;
    v_changes kl_internal.document_changes := kl_internal.new_document_changes(p_differ => false);
begin
    if p_digests is null then
        return v_changes;
    end if;
    v_found := kl_internal.compare_objects(
        p_state_id, p_slice.writes + p_slice.reads + p_slice.seen, p_digests
    );
    if exists (
        select unnest(v_found.missing)
        except
        select s.digest from kl_internal.staged_objects as s where s.xact = pg_current_xact_id()
    ) then
        raise exception using
            errcode = 'KL307', detail = '{}',
            message = 'another client wrote the state concurrently; try again';
    end if;

    -- Unstage the objects that the state already has. Another client may have written them since
    -- this client called kl.missing_objects.
    delete from kl_internal.staged_objects as s
    where s.xact = pg_current_xact_id() and s.digest not in (select unnest(v_found.missing));

    perform kl_internal.require_readable_outputs();
    if p_slice_name <> '' then
        v_row := kl_internal.require_slice(p_state_id, p_slice_name);
    end if;

    if p_slice.writes = '{(,)}' then
        v_changes.closed := v_found.gone;
    else
        v_outside := kl_internal.changes_outside(p_state_id, p_slice, v_found.gone);
        perform kl_internal.refuse_taken(p_state_id, v_outside.taken);
        perform kl_internal.refuse_takeover(p_state_id, p_slice, v_outside.made);
        v_changes.skipped := v_outside.skipped;
        v_changes := kl_internal.keep_clashing(v_row, v_changes);
        -- Record which states the staged data sources read, before some of them are unstaged.
        perform kl_internal.find_upstreams(p_state_id, '{}');
        delete from kl_internal.staged_objects as s
        where s.xact = pg_current_xact_id()
            and not p_slice.writes @> kl_internal.object_path(s.address, s.deposed)
            and s.digest <> all (v_outside.kept);
        v_changes.made := v_outside.made;
        v_changes.refused := v_outside.refused;
        v_changes.closed := v_outside.closed || array(
            select o.id
            from kl_internal.objects as o
            where o.state_id = p_state_id and o.id = any (v_found.gone) and p_slice.writes @> o.path
        );
        -- Decide whether the document's outputs may be outdated, in which case withhold_outputs
        -- leaves them out of the write. So far, "stale" means that the document differs from the
        -- state in an object that only outputs read.
        --
        -- For a temporary slice after kl.narrow_slice (its column narrower is null), check instead
        -- whether another client has changed the objects that only outputs read since the plan. A
        -- difference alone does not prove the outputs wrong there, because the plan stores the
        -- drift that its outputs read, and drops other drift.
        if v_outside.stale and not v_row.permanent and v_row.narrower is null then
            v_outside.stale := kl_internal.changed_seen(v_row) <> '{}';
        end if;
        v_changes := kl_internal.withhold_outputs(v_row, p_run_id, v_outside.stale, v_changes);
    end if;
    v_changes.differ := v_changes.closed <> '{}' or exists (
        select from kl_internal.staged_objects as s where s.xact = pg_current_xact_id()
    ) or (
        (v_row.clashing, v_row.clashing_bodies::text)
            <> (v_changes.clashing, v_changes.clashing_bodies::text)
    ) is true;
    return v_changes;
end;
$$;

-- Compare the current objects in the address ranges p_paths with a document's digests. gone has the
-- row IDs of the stored objects that the document changes or removes. missing has the digests that
-- only the document has.
create or replace function kl_internal.compare_objects(
    p_state_id  uuid,
    p_paths     kl_internal.paths,
    p_digests   uuid[],
    out gone    bigint[],
    out missing uuid[]
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    -- Use a full join, because PostgreSQL never runs it as a nested loop, even if the row estimates
    -- are wrong.
    select
        coalesce(array_agg(o.id) filter (where d.digest is null), '{}'),
        coalesce(array_agg(d.digest) filter (where o.id is null), '{}')
    from (
        select o.id, o.digest from kl_internal.open_objects(p_state_id, p_paths) as o
    ) as o
    full join unnest(p_digests) as d (digest) on d.digest = o.digest;
$$;

-- Classify a document's changes to objects that the slice may not write. Objects that Terraform
-- created are written anyway: they exist in the cloud and must not be lost. p_gone has the IDs of
-- the stored objects that the document changes or removes.
create or replace function kl_internal.changes_outside(
    p_state_id  uuid,
    p_slice     kl_internal.slice_paths,
    p_gone      bigint[],
    out kept    uuid[],    -- digests of staged objects to write
    out closed  bigint[],  -- row IDs of the stored objects that "kept" replaces
    out made    text[],    -- addresses of the objects in "kept", without instance keys
    out refused text[],    -- addresses of all other changed managed objects
    out taken   text[],    -- addresses of new objects that belong to another slice
    out skipped text[],    -- names of outputs that belong to another slice
    out stale   boolean    -- whether a managed object in p_slice.seen differs
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with staged as materialized (
        select s.digest, s.address, s.deposed, p.path, b.mode, b.config_path, s.body
        from kl_internal.staged_objects as s
        cross join lateral (select kl_internal.object_path(s.address, s.deposed)) as p (path)
        join kl_internal.blocks as b on b.state_id = p_state_id and b.digest = s.block
        where s.xact = pg_current_xact_id() and not p_slice.writes @> p.path
    ),
    stored as (
        select o.id, o.address, o.deposed, o.path, b.mode, o.body
        from (
            select unnest(p_gone)
            union
            select o.id
            from staged as s
            cross join lateral kl_internal.open_object(p_state_id, s.path) as o
        ) as wanted (id)
        cross join lateral kl_internal.object_of(p_state_id, wanted.id) as o
        cross join lateral kl_internal.block_of(p_state_id, o.block) as b
        where not p_slice.writes @> o.path
    ),
    compared as (
        select
            s.digest, o.id, s.config_path, coalesce(s.address, o.address) as address,
            coalesce(s.mode, o.mode) as mode, v.old is distinct from v.new as differs,
            p_slice.seen @> coalesce(s.path, o.path) as seen,
            -- An object whose attribute "id" has changed is a different object in the cloud.
            s.digest is not null and (
                o.id is null
                or v.old #>> '{attributes,id}' is distinct from v.new #>> '{attributes,id}'
            ) as is_new,
            not (p_slice.reads + p_slice.seen) @> coalesce(s.path, o.path)
                and (o.id is not null or p_slice.taken @> s.path) as taken
        from staged as s
        -- Ignore the spelling of a key. Otherwise an unchanged object would count as created, and
        -- the state would have it twice.
        full join stored as o
            on kl_internal.ascii_address(o.address) = kl_internal.ascii_address(s.address)
            and coalesce(o.deposed, '') = coalesce(s.deposed, '')
        cross join lateral (
            select kl_internal.object_values(o.body), kl_internal.object_values(s.body)
        ) as v (old, new)
    ),
    changes as (
        select
            c.*,
            c.is_new and not c.seen and not c.taken
                and (
                    c.mode <> 'data' or not (p_slice.reads @> kl_internal.address_path(c.address))
                ) as made
        from compared as c
    )
    select
        coalesce(array_agg(c.digest) filter (where c.made), '{}'),
        coalesce(array_agg(c.id) filter (where c.made and c.id is not null), '{}'),
        coalesce(
            array_agg(distinct kl_internal.path_address(c.config_path)) filter (where c.made), '{}'
        ),
        coalesce(array_agg(c.address) filter (
            where not c.made and c.differs and c.mode = 'managed'
        ), '{}'),
        coalesce(
            array_agg(c.address) filter (where c.taken and c.is_new and c.mode = 'managed'), '{}'
        ),
        coalesce(
            array_agg(substr(c.address, 8)) filter (where c.taken and c.mode = 'output'), '{}'
        ),
        coalesce(bool_or(c.seen and c.differs and c.mode = 'managed'), false)
    from changes as c;
$$;

-- Raise KL308 unless p_addresses is empty. It lists new resources at addresses that another slice
-- owns, and an address can belong to only one slice.
create or replace function kl_internal.refuse_taken(p_state_id uuid, p_addresses text[])
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_owner text;
begin
    if p_addresses = '{}' then
        return;
    end if;
    select s.name into v_owner
    from kl_internal.slices as s
    where s.state_id = p_state_id and s.permanent and s.name <> 'rest'
        and kl_internal.instance_paths(p_state_id, s.writes || s.made)
            @> kl_internal.address_path(p_addresses[1])
    limit 1;
    raise exception using
        errcode = 'KL308', detail = json_build_object('addresses', p_addresses, 'slice', v_owner),
        message = format(
            '%s belongs to slice "%s"; rename the new resource, move it in errored.tfstate with '
                '"terraform state mv -state=errored.tfstate", then run '
                '"terraform state push errored.tfstate"',
            p_addresses[1], coalesce(v_owner, 'rest')
        );
end;
$$;

-- Build a result of kl_internal.find_changes. Inlined.
--
--   p_differ           whether the uploaded document changes anything
--   p_closed           the row IDs of the stored objects that it replaces or removes
--   p_made             the blocks outside the slice in which Terraform has created an object
--   p_refused          the addresses of the changes that the slice may not make
--   p_skipped          the names of the outputs that are not written
--   p_superseded       the outputs that keep a newer value from another client
--   p_clashing         the outputs whose names belong to another permanent slice
--   p_clashing_bodies  the uploaded JSON of each output in p_clashing, in the same order
create or replace function kl_internal.new_document_changes(
    p_differ          boolean,
    p_closed          bigint[] default '{}',
    p_made            text[] default '{}',
    p_refused         text[] default '{}',
    p_skipped         text[] default '{}',
    p_superseded      text[] default '{}',
    p_clashing        text[] default '{}',
    p_clashing_bodies json[] default '{}'
)
returns kl_internal.document_changes
language sql immutable parallel safe
as $$
    select (
        p_closed, p_differ, p_made, p_refused, p_skipped, p_superseded, p_clashing,
        p_clashing_bodies
    )::kl_internal.document_changes;
$$;

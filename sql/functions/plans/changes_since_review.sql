-- A review file does not check the values that its changes overwrite, even with -values. If a
-- colleague changes a reviewed attribute before the review is applied, the apply could undo that
-- change and still match the review. The review therefore records the state version that it saw,
-- and the apply looks for later changes of its objects. overlapping_changes.sql uses the same
-- comparison.
--
-- Only kl apply tells the server which blocks its plan changed. In a version from a plain terraform
-- apply, refreshed values cannot be told from planned changes, so both count as changes.

create or replace function kl.changes_since_review(
    p_state      text,
    p_version_id uuid,
    p_review     text,
    p_objects    json,
    p_slice      text default ''
)
returns table (
    address     text,
    is_certain  boolean,
    version_no  bigint,
    source      text,
    actor       text,
    run_id      text,
    created_at  timestamptz
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_versions bigint[];
    -- If the state was created or recreated after the review, it has no version p_version_id, and
    -- all its versions count as later than the review.
    v_from_no  bigint := coalesce((
        select seen.version_no
        from kl_internal.state_versions as seen
        where seen.state_id = v_state_id and seen.id = p_version_id
    ), 0);
begin
    select array_agg(version.version_no) into v_versions
    from kl_internal.state_versions as version
    left join kl_internal.apply_runs as run
        on run.state_id = v_state_id and run.id = kl_internal.uuid_or_null(version.run_id)
    where version.state_id = v_state_id and version.version_no > v_from_no
        and (run.info ->> 'review' = p_review) is not true;

    return query
    select change.*
    from kl_internal.changes_in_versions(v_state_id, p_slice, v_versions, p_objects) as change;
end;
$$;

comment on function kl.changes_since_review(text, uuid, text, json, text) is
'Find the reviewed objects that other runs have changed since the review, each with the last version
that changed it.

These do not count as changes: refreshes, values that kl apply only refreshed, new dependencies or
computed values, and an equivalent representation of the same value.
p_version_id: the result of kl.current_version_id before the reviewed plan.
p_review: the checksum of the review file. Runs that applied this file, and so have the checksum in
the field "review" of their column info, are ignored.
p_objects: [{"address", "deposed", "moved_from"}]; a move between these two addresses does not
count as a change.
is_certain: false if encryption or pruning prevents comparing the version with the previous one. The
object is then listed although it may be unchanged.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

create or replace function kl.current_version_id(p_state text, p_slice text default '')
returns uuid
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
begin
    return (kl_internal.current_version(v_state_id)).id;
end;
$$;

comment on function kl.current_version_id(text, text) is
'Find the ID of the current version of a state. Unlike its number, an ID is never used again.

p_slice: the slice for which the caller''s permission is checked. Returns null if that slice has
been created, but no version of the state has been saved yet.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- Return the objects of p_objects that any version in p_versions has changed, each with the last
-- version that changed it. Objects that p_slice cannot see are left out. p_objects and the result
-- are as for kl.changes_since_review.
create or replace function kl_internal.changes_in_versions(
    p_state_id uuid,
    p_slice    text,
    p_versions bigint[],
    p_objects  json
)
returns table (
    address     text,
    is_certain  boolean,
    version_no  bigint,
    source      text,
    actor       text,
    run_id      text,
    created_at  timestamptz
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
#variable_conflict use_column
declare
    v_slice kl_internal.slice_paths := kl_internal.find_slice(p_state_id, p_slice);
begin
    return query
    with later as materialized (
        select other.* from kl_internal.deliberate_writes(p_state_id, p_versions) as other
    ),
    wanted as materialized (
        select given.address, named.paths, named.blocks
        from json_to_recordset(p_objects) as given (address text, deposed text, moved_from text)
        cross join lateral (
            select
                array_agg(kl_internal.object_path(spelled.address, given.deposed)) as paths,
                array_agg(kl_internal.config_path(spelled.address)) as blocks
            from (values (given.address), (given.moved_from)) as spelled (address)
            where (v_slice.writes + v_slice.reads + v_slice.seen)
                @> kl_internal.object_path(spelled.address, given.deposed)
        ) as named
        where exists (select from later) and named.paths is not null
    ),
    -- Find the objects for which a version in p_versions stored drift. The final select ignores
    -- that version for those objects, because the change was made outside Terraform, not by its
    -- run.
    drifted as materialized (
        select drift.found_no, drift.path
        from kl_internal.drift as drift
        where drift.state_id = p_state_id and drift.found_no = any (p_versions) and drift.is_stored
    ),
    -- Pair each object with the versions that may have changed it. Skip a version whose plan is
    -- known not to change the object's block. A version that cannot be compared with the previous
    -- one counts, unless both are unencrypted and the object's row outlived it.
    suspects as (
        select wanted.address, wanted.paths, later.version_no, later.can_compare
        from wanted
        cross join later
        where coalesce(later.blocks && wanted.blocks, true) and case
            when later.can_compare then
                kl_internal.changes_object(p_state_id, later.version_no, wanted.paths)
            else later.encrypted
                or not kl_internal.outlives(p_state_id, later.version_no, wanted.paths)
        end
    )
    select distinct on (suspect.address)
        suspect.address, suspect.can_compare, version.version_no, version.source, version.actor,
        version.run_id, version.created_at
    from suspects as suspect
    join kl_internal.state_versions as version
        on version.state_id = p_state_id and version.version_no = suspect.version_no
    where not exists (
        select
        from drifted
        where drifted.found_no = suspect.version_no and drifted.path = any (suspect.paths)
    )
    order by suspect.address, suspect.can_compare desc, suspect.version_no desc;
end;
$$;

-- Return the versions p_versions, except those that a refresh wrote.
-- encrypted: the version or the previous one is encrypted.
-- can_compare: the version's objects can be compared with those of the previous version.
-- blocks: the paths of the blocks that the plan of a kl apply changed, or null if they are unknown.
create or replace function kl_internal.deliberate_writes(p_state_id uuid, p_versions bigint[])
returns table (version_no bigint, encrypted boolean, can_compare boolean, blocks text[])
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        version.version_no, version.encrypted or coalesce(previous.encrypted, false),
        kl_internal.can_compare(p_state_id, version.version_no - 1, version.version_no, '{}'),
        case when kl_internal.has_blocks(run) then
            array(select kl_internal.config_path(block) from unnest(run.blocks) as block)
        end
    from (select distinct unnest(p_versions)) as given (version_no)
    cross join lateral kl_internal.version_of(p_state_id, given.version_no) as version
    left join lateral kl_internal.version_of(p_state_id, version.version_no - 1) as previous on true
    left join lateral kl_internal.run_of(p_state_id, kl_internal.uuid_or_null(version.run_id))
        as run on true
    where not kl_internal.is_refresh(version);
$$;

-- Whether kl refresh or terraform refresh has written a version. Inlined.
create or replace function kl_internal.is_refresh(p_version kl_internal.state_versions)
returns boolean
language sql immutable parallel safe
as $$
    select p_version.source = 'refresh'
        or p_version.operation is not distinct from 'OperationTypeRefresh';
$$;

-- Whether a run's column blocks lists the blocks that its plan changes. An empty list is trusted
-- only if resources_planned is 0, because the run of an encrypted saved plan records a count but no
-- blocks. Inlined.
create or replace function kl_internal.has_blocks(p_run kl_internal.apply_runs)
returns boolean
language sql immutable parallel safe
as $$
    select p_run.lane is not null and (p_run.blocks <> '{}' or p_run.resources_planned = 0);
$$;

-- Whether a version created, changed or removed the object that is at one of p_paths: its address
-- and, if it moves, its old address, both encoded by object_path. A resource has changed only if
-- its cloud ID, arguments or taint status differ. For an output, any difference counts.
create or replace function kl_internal.changes_object(
    p_state_id   uuid,
    p_version_no bigint,
    p_paths      text[]
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with history as materialized (
        select object.opened_no, object.closed_no, object.block, object.provider, object.body
        from kl_internal.objects_ever_at(p_state_id, p_paths) as object
        where p_version_no in (object.opened_no, object.closed_no)
    )
    select case
        when not exists (select from history as opened where opened.opened_no = p_version_no)
            then exists (select from history)
        else exists (
            select
            from history as opened
            cross join lateral kl_internal.block_of(p_state_id, opened.block) as block
            where opened.opened_no = p_version_no and not exists (
                select
                from history as closed
                where closed.closed_no = p_version_no and case
                    when block.mode = 'output' then closed.body::text = opened.body::text
                    else kl_internal.has_same_arguments(
                        p_state_id, closed.body, opened.body, block.type,
                        coalesce(opened.provider, block.provider)
                    )
                end
            )
        )
    end;
$$;

-- Whether two stored object bodies have the same cloud ID, arguments and taint status.
create or replace function kl_internal.has_same_arguments(
    p_state_id uuid,
    p_old      json,
    p_new      json,
    p_type     text,
    p_provider text
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        (earlier.body #> '{attributes,id}', earlier.body -> 'status')
            is not distinct from (later.body #> '{attributes,id}', later.body -> 'status')
        and kl_internal.value_change(
            earlier.body -> 'attributes', later.body -> 'attributes',
            kl_internal.type_block(p_state_id, p_type, p_provider)
        ) is distinct from 'changed'
    from kl_internal.object_values(p_old) as earlier (body)
    cross join kl_internal.object_values(p_new) as later (body);
$$;

-- Whether one of the encoded addresses p_paths has a row in kl_internal.objects that is older than
-- a version and still current after it, which proves that the version did not write the object.
create or replace function kl_internal.outlives(
    p_state_id   uuid,
    p_version_no bigint,
    p_paths      text[]
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.objects_ever_at(p_state_id, p_paths) as object
        where object.opened_no < p_version_no and coalesce(object.closed_no > p_version_no, true)
    );
$$;

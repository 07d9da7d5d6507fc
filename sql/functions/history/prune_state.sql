create or replace function kl.prune_state(
    p_state text,
    p_keep  interval,
    p_apply boolean default false
)
returns table (
    versions       bigint,
    objects        bigint,
    bytes          bigint,
    first_kept_no  bigint,
    first_kept_at  timestamptz,
    tags           text[],
    deleted_at     timestamptz
)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state    kl_internal.states%rowtype;
    v_first_no bigint;
    v_versions bigint[];
    v_objects  bigint[];
begin
    for v_state in select s.* from kl_internal.find_with_deleted(p_state, 'admin') as s loop
        if p_apply then
            select s.* into v_state from kl_internal.states as s where s.id = v_state.id for update;
        end if;
        v_first_no := kl_internal.first_needed_version(v_state, now() - p_keep);
        select v.version_no, v.created_at into first_kept_no, first_kept_at
        from kl_internal.state_versions as v
        where v.state_id = v_state.id and v.version_no = v_first_no;
        v_versions := array(
            select v.version_no
            from unnest(int8multirange(int8range(1, v_first_no)) - v_state.pruned_versions)
                as kept (versions)
            cross join generate_series(lower(kept.versions), upper(kept.versions) - 1)
                as v (version_no)
            where not exists (
                select
                from kl_internal.version_tags as t
                where t.state_id = v_state.id and t.version_no = v.version_no
            )
        );
        select coalesce(array_agg(o.id), '{}'), coalesce(sum(pg_column_size(o.*)), 0)
        into v_objects, bytes
        from kl_internal.unneeded_objects(v_state, v_first_no) as o;
        versions := cardinality(v_versions);
        objects := cardinality(v_objects);
        deleted_at := v_state.deleted_at;
        continue when deleted_at is not null and versions + objects = 0;
        bytes := bytes + (
            select coalesce(sum(length(c.bytes)), 0)
            from kl_internal.encrypted_chunks as c
            where c.state_id = v_state.id and c.version_no = any (v_versions)
        );
        tags := array(
            select t.tag
            from kl_internal.version_tags as t
            where t.state_id = v_state.id and t.version_no < v_first_no
            order by t.version_no, t.tag
        );
        if p_apply then
            perform kl_internal.forget_versions(v_state.id, v_first_no, v_versions, v_objects);
            -- An earlier prune has covered the runs before its own first kept version.
            perform kl_internal.forget_run_hashes(
                v_state.id,
                (
                    select earlier.created_at
                    from kl_internal.version_of(v_state.id, upper(v_state.pruned_versions))
                        as earlier
                ),
                first_kept_at
            );
            perform kl_internal.record_event(v_state.id, 'prune', json_build_object(
                'versions', versions, 'objects', objects, 'first_kept_no', first_kept_no
            ));
        end if;
        return next;
    end loop;
end;
$$;

comment on function kl.prune_state(text, interval, boolean) is
'Permanently remove the contents of old versions of a state. Their authors and times are kept.

p_keep: the retention period. These versions are kept: the one that was current at the start of the
period, later ones, tagged ones, and the version from which a running apply, a running refresh or a
saved plan of the last 30 days started. Deleted states of this name get their own rows if they have
anything to remove. A state that was deleted before the period and has no tag loses all contents,
and cannot be undeleted: its first_kept_no is null. p_apply: false for a dry run. bytes: the size in
the tables; PostgreSQL reuses the space after a vacuum.
Locks: with p_apply, state row. Raises: KL001, KL101, KL102, KL201, KL206.
Tags: public.';

-- Return the number of the version from which on all versions must be kept. That is the version
-- that was current at p_time, or an earlier one that a run, a plan or an import still needs. If the
-- state was deleted before p_time and has no tag, return its last number plus one, to keep none.
create or replace function kl_internal.first_needed_version(
    p_state kl_internal.states,
    p_time  timestamptz
)
returns bigint
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_state.deleted_at < p_time and not exists (
            select from kl_internal.version_tags as t where t.state_id = p_state.id
        ) then p_state.version_no + 1
        else least(
            greatest(kl_internal.version_at(p_state, p_time), upper(p_state.pruned_versions), 1),
            -- Keep the last version that was not written by a refresh of a mirrored state, because
            -- the next import is compared with that version.
            nullif(kl_internal.last_unmirrored(p_state.id, p_state.version_no), 0),
            (
                select min(r.from_no)
                from kl_internal.apply_runs as r
                join kl_internal.reservations as h
                    on h.state_id = r.state_id and h.holder = r.id::text
                where r.state_id = p_state.id and h.expires_at > clock_timestamp()
            ),
            (
                select min(r.from_no)
                from kl_internal.refresh_runs as r
                where r.state_id = p_state.id and r.status = 'running'
                    and r.renewed_at >= kl_internal.heartbeat_cutoff()  -- its client is alive
            ),
            (
                -- Keep the version from which a saved plan started, as its temporary slice records.
                select min(s.serial_no)
                from kl_internal.slices as s
                where s.state_id = p_state.id and not s.permanent
                    and not kl_internal.is_forgotten(s)
            )
        )
    end;
$$;

-- List the rows of kl_internal.objects that can be deleted: those that belong neither to version
-- p_first_no or a later one, nor to a tagged version. Inlined.
create or replace function kl_internal.unneeded_objects(
    p_state    kl_internal.states,
    p_first_no bigint
)
returns setof kl_internal.objects
language sql stable
as $$
    select o.*
    from kl_internal.objects as o
    where o.state_id = p_state.id and (
        p_first_no > p_state.version_no
        or (
            o.closed_no <= p_first_no
            and not exists (
                select
                from kl_internal.version_tags as t
                where t.state_id = o.state_id
                    and t.version_no >= o.opened_no and t.version_no < o.closed_no
            )
            -- Keep the objects that an unsettled drift finding refers to (its watched_state is
            -- set). Some objects are stored only for a finding, and belong to no version (opened_no
            -- = 0, see drift/unstored_objects.sql). Keep one of them also if its finding was
            -- settled after p_first_no, because that finding remains in the history.
            and o.id not in (
                select side.id
                from kl_internal.drift as d
                cross join lateral (values (d.before_id), (d.after_id)) as side (id)
                where d.watched_state = p_state.id and side.id is not null
            )
            and (o.opened_no > 0 or o.id not in (
                select side.id
                from kl_internal.drift as d
                cross join lateral (values (d.before_id), (d.after_id)) as side (id)
                where d.state_id = p_state.id and d.settled_no > p_first_no and side.id is not null
            ))
        )
    );
$$;

-- Delete the objects p_objects and the rows that only they needed, and flag p_versions as pruned.
-- p_first_no is the version from which on all are kept.
create or replace function kl_internal.forget_versions(
    p_state_id uuid,
    p_first_no bigint,
    p_versions bigint[],
    p_objects  bigint[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.lock_upstreams(p_state_id);  -- their writes could add marks meanwhile
    if not exists (
        select
        from kl_internal.state_versions as v
        where v.state_id = p_state_id and v.version_no >= p_first_no
    ) then  -- no version is kept, so the state cannot be undeleted: delete its other data, too
        delete from kl_internal.slices as s where s.state_id = p_state_id;
        delete from kl_internal.provider_configs as c where c.state_id = p_state_id;
        delete from kl_internal.drift_rules as r where r.state_id = p_state_id;
        delete from kl_internal.block_arguments as b where b.state_id = p_state_id;
        delete from kl_internal.named_fields as n where n.state_id = p_state_id;
        delete from kl_internal.sensitive_marks as m where m.state_id = p_state_id;
        delete from kl_internal.removed_marks as m where m.state_id = p_state_id;
        delete from kl_internal.clean_plans as plan where plan.state_id = p_state_id;
        delete from kl_internal.plan_readings as reading where reading.state_id = p_state_id;
        delete from kl_internal.moves as move where move.state_id = p_state_id;
        delete from kl_internal.run_objects as planned where planned.state_id = p_state_id;
        perform kl_internal.drop_cache(p_state_id);
    end if;
    -- A slice's serial is computed from the changes since its last write (serial_no). If that
    -- version is older than the first kept one, store the serial as of the first kept version.
    update kl_internal.slices as s
    set serial = (kl_internal.slice_head(p_state_id, p_first_no, s.name)).serial,
        serial_no = p_first_no
    where s.state_id = p_state_id and s.serial_no < p_first_no;

    if p_versions || p_objects <> '{}' then
        perform kl_internal.drop_changes(
            p_state_id, kl_internal.touched_by_prune(p_state_id, p_first_no, p_objects)
        );
        perform kl_internal.drop_stale_copies(p_state_id, p_objects);
    end if;
    delete from kl_internal.drift as d
    where d.state_id = p_state_id
        and (d.before_id = any (p_objects) or d.after_id = any (p_objects));
    delete from kl_internal.claims as claim
    where claim.state_id = p_state_id and claim.id = any (p_objects);
    delete from kl_internal.objects as o
    where o.state_id = p_state_id and o.id = any (p_objects);
    delete from kl_internal.known_objects as k
    where k.state_id = p_state_id and k.id = any (p_objects);
    delete from kl_internal.predecessors as link
    where link.state_id = p_state_id and link.id = any (p_objects);
    perform kl_internal.forget_secrets(p_state_id);
    delete from kl_internal.blocks as b
    where b.state_id = p_state_id and not exists (
        select
        from kl_internal.objects as o
        where o.state_id = b.state_id and o.block = b.digest
    );
    delete from kl_internal.dependency_sets as d
    where d.state_id = p_state_id and not exists (
        select
        from kl_internal.objects as o
        where o.state_id = d.state_id and o.dependencies = d.digest
    );
    perform kl_internal.flag_pruned(p_state_id, p_versions);
end;
$$;

-- The versions whose rows in change_index and location_counts a prune may change: those up to
-- p_first_no that were not pruned before, those that wrote or ended one of p_objects, and those
-- that compare with one of them. Call it before these objects are deleted.
create or replace function kl_internal.touched_by_prune(
    p_state_id uuid,
    p_first_no bigint,
    p_objects  bigint[]
)
returns int8multirange
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select int8multirange(int8range(1, p_first_no, '[]')) - state.pruned_versions + (
        select coalesce(range_agg(int8range(written.version_no, written.version_no, '[]')), '{}')
        from kl_internal.objects as object
        cross join lateral (
            select unnest(array[object.opened_no, object.closed_no])
            union all
            -- A replacement can take two versions. The later one's diff has the old values.
            select follower.opened_no
            from kl_internal.links_from(p_state_id, object.id) as link
            cross join lateral kl_internal.object_of(p_state_id, link.id) as follower
        ) as written (version_no)
        where object.state_id = p_state_id and object.id = any (p_objects)
            and written.version_no > 0
    )
    from kl_internal.states as state
    where state.id = p_state_id;
$$;

-- Delete what the caches of current objects still have of p_objects, because no filler has run
-- since the write that ended them. That includes an outdated summary. The state stays queued. The
-- caller holds the filler's lock.
create or replace function kl_internal.drop_stale_copies(p_state_id uuid, p_objects bigint[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if not exists (
        select from kl_internal.cache_backlog as batch where batch.state_id = p_state_id
        union all
        select from kl_internal.summary_backlog as queued where queued.state_id = p_state_id
    ) then
        return;
    end if;
    delete from kl_internal.resource_cache as cached
    where cached.state_id = p_state_id and cached.id = any (p_objects);
    delete from kl_internal.identifier_cache as cached
    where cached.state_id = p_state_id and cached.id = any (p_objects);
    delete from kl_internal.location_cache as stored where stored.state_id = p_state_id;
    delete from kl_internal.name_link_cache as stored where stored.state_id = p_state_id;
end;
$$;

-- Flag the versions p_versions as pruned, and delete the contents that are not objects.
create or replace function kl_internal.flag_pruned(p_state_id uuid, p_versions bigint[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype;
begin
    delete from kl_internal.encrypted_chunks as chunk
    where chunk.state_id = p_state_id and chunk.version_no = any (p_versions);
    update kl_internal.state_versions as version
    set pruned = true
    where version.state_id = p_state_id and version.version_no = any (p_versions);
    update kl_internal.states as state
    set pruned_versions = state.pruned_versions + (
        select coalesce(range_agg(int8range(pruned.version_no, pruned.version_no, '[]')), '{}')
        from unnest(p_versions) as pruned (version_no)
    )
    where state.id = p_state_id
    returning state.* into v_state;

    -- Clear the top-level fields (rest) of pruned versions, unless a kept version shares them. A
    -- version shares them with its predecessor, so only the first of each kept range can refer to a
    -- pruned one.
    update kl_internal.changing_versions as version
    set rest = null
    where version.state_id = p_state_id and version.pruned and version.rest is not null
        and version.version_no not in (
            select kept.rest_no
            from unnest(v_state.pruned_versions) as pruned (versions)
            cross join lateral kl_internal.version_of(p_state_id, upper(pruned.versions)) as kept
        );
end;
$$;

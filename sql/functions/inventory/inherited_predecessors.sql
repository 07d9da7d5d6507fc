-- A row of kl_internal.objects is linked to its "predecessor", normally the previous row of the
-- same real object (predecessors.sql). This file records the links that an ordinary write does not
-- cover: across two states, and during an upgrade of Kilolock.

-- Link the objects that kl state mv has moved between two states (step 2 of predecessors.sql).
-- p_source and p_target are the versions that the move wrote in each state.
create or replace function kl_internal.record_arrivals(
    p_source kl_internal.state_versions,
    p_target kl_internal.state_versions
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    delete from kl_internal.predecessors as link
    where link.state_id = p_target.state_id
        and link.id in (select unnest(kl_internal.opened_ids(p_target)));
    select kl_internal.pair_objects(
        p_source.state_id, kl_internal.closed_ids(p_source, p_source.version_no - 1),
        p_target, kl_internal.opened_ids(p_target)
    );
$$;

-- If p_version is the first version of an import, and an older state has earlier history of the
-- same state file in another backend, link this version's objects to the older state's, so that
-- they keep their ages (steps 1 and 2 of predecessors.sql). The older state is deleted, or will be
-- if its file was renamed. The caller must first set p_version.created_at to the version's date in
-- that backend.
create or replace function kl_internal.continue_deleted_import(p_version kl_internal.state_versions)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_before constant kl_internal.state_versions := kl_internal.continued_version(p_version);
begin
    if v_before.id is not null then
        delete from kl_internal.predecessors as link where link.state_id = p_version.state_id;
        update kl_internal.state_versions as version
        set follows_unknown = false
        where version.id = p_version.id;
        perform kl_internal.pair_objects(
            v_before.state_id,
            array(
                select object.id
                from kl_internal.objects_at(
                    v_before.state_id, v_before.version_no, kl_internal.all_paths()
                ) as object
            ),
            p_version, kl_internal.opened_ids(p_version)
        );
    end if;
end;
$$;

-- If p_version is the first version of an import, return the latest earlier version that an older
-- state imported from the same state file. Null if there is none, or if its lineage differs.
create or replace function kl_internal.continued_version(p_version kl_internal.state_versions)
returns kl_internal.state_versions
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_before kl_internal.state_versions%rowtype;
begin
    if p_version.version_no > 1 or not p_version.imported then
        return null;
    end if;
    select version.* into v_before
    from kl_internal.states as again
    cross join lateral kl_internal.states_of_same_source(again.id, again.origin, 1) as same (id)
    join kl_internal.states as older
        on older.id = same.id and older.environment_id = again.environment_id
        and older.created_at < again.created_at
    join kl_internal.changing_versions as version on version.state_id = older.id
    where again.id = p_version.state_id and version.imported
        and version.created_at < p_version.created_at
    order by version.created_at desc, version.version_no desc
    limit 1;
    return case when v_before.lineage = p_version.lineage then v_before end;
end;
$$;

-- Return the versions of all states, oldest first. The versions of one state stay in the order of
-- their numbers, even if the clock was set back between them.
create or replace function kl_internal.versions_in_order()
returns setof kl_internal.state_versions
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select version.*
    from kl_internal.state_versions as version
    order by
        max(version.created_at) over (partition by version.state_id order by version.version_no),
        version.version_no;
$$;

-- During an upgrade, record the predecessors for all versions that earlier releases have stored.
create or replace function kl_internal.record_stored_predecessors()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_version kl_internal.state_versions%rowtype;
begin
    delete from kl_internal.predecessors;
    for v_version in select version.* from kl_internal.versions_in_order() as version loop
        perform kl_internal.record_predecessors(v_version);
        perform kl_internal.continue_deleted_import(v_version);
        continue when v_version.source <> 'move'
            or kl_internal.closed_ids(v_version, v_version.version_no - 1) <> '{}';
        -- This move removed no object here, so this state is the target of a move between states.
        -- Find the source state's version, which was written right after this one, and link the
        -- moved objects.
        perform kl_internal.record_arrivals(earliest.version, v_version)
        from (
            select version
            from kl_internal.state_versions as version
            where version.source = 'move' and version.created_at >= v_version.created_at
                and version.state_id <> v_version.state_id and version.state_id in (
                    select rename.other_state_id
                    from kl_internal.renames as rename
                    where rename.state_id = v_version.state_id
                )
            order by version.created_at
            limit 1
        ) as earliest;
    end loop;
end;
$$;

-- During an upgrade, change predecessors.relation from "updated" to "bookkeeping" where Terraform
-- rewrote an object that nobody had edited (record_bookkeeping.sql). Releases 0.8 and 0.9 counted
-- every difference as an update, and 0.10 counted most changes of computed values.
--
-- The rows are corrected in place, because rebuilding them would lose the dates of pruned objects.
-- A row stays "updated" if the old object is pruned, or if scrubbing (erasing a secret from the
-- history) may have removed the difference.
create or replace function kl_internal.correct_stored_updates()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the tables may lack statistics, as after a restore
set enable_mergejoin = off  -- a merge join would read the whole state for each object
set enable_hashjoin = off  -- a hash join would read the whole state for each object
set jit = off
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_version kl_internal.state_versions%rowtype;
    v_before  kl_internal.state_versions%rowtype;
    v_old_ids bigint[];
    v_new_ids bigint[];
begin
    for v_version in select version.* from kl_internal.versions_in_order() as version loop
        v_before := kl_internal.continued_version(v_version);
        with pairs as materialized (
            select link.id, link.relation, old.id as old_id, old.changed_at, old.document
            from unnest(kl_internal.opened_ids(v_version)) as opened (id)
            cross join lateral kl_internal.link_to(v_version.state_id, opened.id) as link
            cross join lateral kl_internal.object_of(link.state_id, link.id) as new
            left join lateral kl_internal.objects_at(
                v_before.state_id, v_before.version_no,
                kl_internal.paths(kl_internal.path_range(new.path, new.path || E'\x01'))
            ) as continued on true
            cross join lateral kl_internal.object_identity(
                coalesce(v_before.state_id, link.state_id), coalesce(link.previous_id, continued.id)
            ) as old
            where link.relation in ('updated', 'bookkeeping', 'identical')
        ),
        -- A row that is not an update inherits changed_at from its predecessor. Copy that time
        -- again, because an earlier iteration may have corrected it.
        inherited as (
            update kl_internal.predecessors as link
            set changed_at = pair.changed_at
            from pairs as pair
            where link.state_id = v_version.state_id and link.id = pair.id
                and pair.relation <> 'updated' and link.changed_at <> pair.changed_at
        )
        select array_agg(pair.old_id), array_agg(pair.id) into v_old_ids, v_new_ids
        from pairs as pair
        where pair.relation = 'updated' and strpos(pair.document::text, '(scrubbed)') = 0;
        perform kl_internal.record_bookkeeping(
            coalesce(v_before.state_id, v_version.state_id), v_old_ids, v_version.state_id,
            v_new_ids
        );
    end loop;
end;
$$;

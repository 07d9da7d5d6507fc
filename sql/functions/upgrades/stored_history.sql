-- Record the predecessors for all stored versions.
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

-- Change predecessors.relation from "updated" to "bookkeeping" where Terraform rewrote an object
-- that nobody had edited (record_bookkeeping.sql). The stored rows count every difference as an
-- update, or most changes of computed values.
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

-- Set follows_unknown and is_found in the history that was stored without these columns. The rows
-- of predecessors are updated in place, because rebuilding them would lose the dates of pruned
-- objects. A row's is_found is copied from follows_unknown of the version that was created at the
-- row's first_seen_at: in the same state, or else in any state, because the object may have been
-- moved here.
create or replace function kl_internal.record_stored_unknown_ages()
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    update kl_internal.state_versions as version
    set follows_unknown = true
    where version.operation ^@ 'migration ' or (version.state_id, version.version_no - 1) in (
        select previous.state_id, previous.version_no
        from kl_internal.state_versions as previous
        where previous.encrypted
    );
    update kl_internal.state_versions as version
    set follows_unknown = true
    where case when kl_internal.begins_midway(version)
        then (kl_internal.continued_version(version)).id is null
    end;

    with moments as materialized (
        select version.state_id, version.created_at, bool_or(version.follows_unknown) as is_found
        from kl_internal.state_versions as version
        group by version.state_id, version.created_at
    )
    update kl_internal.predecessors as link
    set is_found = true
    from kl_internal.predecessors as same
    left join moments as own on (own.state_id, own.created_at) = (same.state_id, same.first_seen_at)
    where (same.state_id, same.id) = (link.state_id, link.id)
        and own.is_found is not false
        and same.first_seen_at in (select gap.created_at from moments as gap where gap.is_found);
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

-- The rule of predecessors.sql outside an ordinary write: across states, and in an upgrade.

-- Step 2 for kl state mv between two states, which writes one version of each.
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

-- Steps 1 and 2 for the first version of an import, if another state has older history of the same
-- source. That state is deleted, or will be if its file was renamed.
-- The version must have its original date.
create or replace function kl_internal.continue_deleted_import(p_version kl_internal.state_versions)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_before kl_internal.state_versions%rowtype;
begin
    if p_version.version_no > 1 or not p_version.imported then
        return;
    end if;
    select version.* into v_before
    from kl_internal.states as again
    cross join lateral kl_internal.states_of_same_source(again.id, again.origin, 1) as same (id)
    join kl_internal.states as older
        on older.id = same.id and older.environment_id = again.environment_id
        and older.created_at < again.created_at
    join kl_internal.state_versions as version on version.state_id = older.id
    where again.id = p_version.state_id and version.imported
        and version.created_at < p_version.created_at
    order by version.created_at desc, version.version_no desc
    limit 1;
    if v_before.lineage = p_version.lineage then
        delete from kl_internal.predecessors as link where link.state_id = p_version.state_id;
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

-- Apply the rule to the versions that earlier releases have stored.
create or replace function kl_internal.record_stored_predecessors()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_version kl_internal.state_versions%rowtype;
begin
    delete from kl_internal.predecessors;
    for v_version in
        select version.*
        from kl_internal.state_versions as version
        -- By time, and within a state by number, even if the clock was set back.
        order by
            max(version.created_at) over (
                partition by version.state_id order by version.version_no
            ),
            version.version_no
    loop
        perform kl_internal.record_predecessors(v_version);
        perform kl_internal.continue_deleted_import(v_version);
        continue when v_version.source <> 'move'
            or kl_internal.closed_ids(v_version, v_version.version_no - 1) <> '{}';
        -- The target of a move between states. The source was written right after it.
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

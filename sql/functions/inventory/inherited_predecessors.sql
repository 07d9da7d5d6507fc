-- A row of kl_internal.objects is linked to its "predecessor", normally the previous row of the
-- same real object (predecessors.sql). This file records the links that an ordinary write does not
-- cover, because they cross two states.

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

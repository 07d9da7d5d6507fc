-- The rule: an object that first appears after a gap in its state's history was found, not added.
-- Its first_seen_at is then only the latest time at which it can have been created.
--
-- The version after such a gap has the flag follows_unknown. Later contents of its objects inherit
-- that as is_found, together with first_seen_at (predecessors.sql).

-- Whether this is the first version here of a state that had earlier ones elsewhere. Most buckets
-- keep few old versions, and terraform init -migrate-state brings only the last. An encrypted
-- version is a gap of its own. Inlined.
create or replace function kl_internal.begins_midway(p_version kl_internal.state_versions)
returns boolean
language sql immutable
as $$
    select p_version.version_no = 1 and p_version.source <> 'apply' and not p_version.encrypted
        and (
            p_version.serial > 1
            -- Terraform restarts the serial in an empty backend, so only its lock tells.
            or coalesce(p_version.operation, '') ^@ any ('{"migration ", state-push}')
        );
$$;

-- Set the flag of a version. A migration may also overwrite a state that exists. Only an upgrade
-- can meet a version that follows a pruned one.
create or replace function kl_internal.record_unknown_past(p_version kl_internal.state_versions)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if kl_internal.begins_midway(p_version) or p_version.operation ^@ 'migration ' or exists (
        select
        from kl_internal.version_of(p_version.state_id, p_version.version_no - 1) as previous
        where previous.encrypted or previous.pruned
    ) then
        update kl_internal.state_versions as version
        set follows_unknown = true
        where version.id = p_version.id;
    end if;
end;
$$;

-- Apply the rule to the links of releases 0.8 to 0.10. They cannot be recorded anew, because they
-- have the dates of pruned contents. So a link's first_seen_at finds the version: in its own state,
-- or else in the one that the object came from.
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

-- Whether first_seen_at is an object's real age, from its link, if any, and its version. Inlined.
create or replace function kl_internal.is_age_known(
    p_inherited_at    timestamptz,
    p_is_found        boolean,
    p_follows_unknown boolean
)
returns boolean
language sql immutable parallel safe
as $$
    select not case when p_inherited_at is null then p_follows_unknown else p_is_found end;
$$;

-- An object that first appears after a gap in its state's history, such as an encrypted version, is
-- reported as "found" instead of "added". Its age is unknown: it may have been created at any time
-- up to its first_seen_at.
--
-- The version after such a gap has the flag follows_unknown. Later rows of its objects inherit the
-- flag as predecessors.is_found, together with first_seen_at (predecessors.sql).

-- Whether p_version is the first version in Kilolock of a state that had earlier ones elsewhere.
-- This is common: most buckets keep few old versions, and terraform init -migrate-state copies only
-- the last. False for an encrypted version, which is reported as a separate kind of gap. Inlined.
create or replace function kl_internal.begins_midway(p_version kl_internal.state_versions)
returns boolean
language sql immutable
as $$
    select p_version.version_no = 1 and p_version.source <> 'apply' and not p_version.encrypted
        and (
            p_version.serial > 1
            -- Also check the operation that Terraform named in its lock. Terraform restarts the
            -- serial in an empty backend, so a migrated state can have the serial 1.
            or coalesce(p_version.operation, '') ^@ any ('{"migration ", state-push}')
        );
$$;

-- Set follows_unknown if a version follows a gap in the history. A backend migration counts at any
-- version, because it may overwrite an existing state. An encrypted or pruned previous version is a
-- gap, too. A normal write follows the current version, so this function meets a pruned one only
-- when an upgrade of Kilolock runs it on stored versions.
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

-- Whether an object's first_seen_at is when it was really added. p_inherited_at and p_is_found are
-- first_seen_at and is_found of its row in predecessors. If it has inherited no time, the result
-- depends on p_follows_unknown, the flag of the version that wrote the object. Inlined.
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

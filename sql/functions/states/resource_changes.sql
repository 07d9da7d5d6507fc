create or replace view kl.resource_changes
with (security_barrier)
as
select
    v.state_id, s.name as state_name, v.version_no, v.created_at, v.source, v.actor, v.run_id,
    d.change, d.address, d.deposed_key, d.type, d.changed_parts, d.changes,
    d.other_changes, d.path,
    (
        select o.opened_no
        from kl_internal.objects as o
        where o.state_id = v.state_id and o.path = d.path and o.closed_no = v.version_no
    ) as old_create_version_no,
    case when d.change <> 'added' then v.version_no end as old_delete_version_no,
    case when d.change <> 'removed' then v.version_no end as new_create_version_no,
    (
        select o.closed_no
        from kl_internal.objects as o
        where o.state_id = v.state_id and o.path = d.path and o.opened_no = v.version_no
            and o.closed_no is not null
    ) as new_delete_version_no,
    coalesce(v.identity ->> 'git_commit', (
        select a.git_commit
        from kl_internal.apply_runs as a
        where a.state_id = v.state_id and a.id = kl_internal.uuid_or_null(v.run_id)
    )) as git_commit
from kl_internal.visible_states as s
join kl_internal.state_versions as v on v.state_id = s.id
cross join lateral kl_internal.compare_versions(v.state_id, v.version_no - 1, v.version_no) as d
where d.type <> '';

comment on view kl.resource_changes is
'Who changed what: one row for each resource object that a version added, removed or changed.

The columns are those of kl.diff_versions. Filter by state or time, because every version is
compared with the one before it. Versions with the same run_id belong to one change. The columns
old_... and new_... are the versions that created and ended the old and the new content. git_commit:
as in kl.version_author.';

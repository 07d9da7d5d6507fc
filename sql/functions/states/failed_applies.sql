create or replace view kl.failed_applies
with (security_barrier)
as
select
    s.id as state_id, s.name as state_name, a.id as apply_id, a.status, a.actor, a.git_commit,
    kl_internal.shown_reason(a.error_summary, a.status) as error_summary, a.finished_at, a.person
from kl_internal.visible_states as s
cross join lateral (
    (
        select
            r.id, r.status, r.actor, r.git_commit, r.error_summary, r.finished_at, r.person,
            r.from_no
        from kl_internal.run_results as r
        where r.state_id = s.id and r.finished_at is not null and not r.is_edit
            and (r.status in ('committed', 'failed') or r.to_version_id is not null)
        order by r.finished_at desc
        limit 1
    )
    union all
    select
        r.id, 'expired', r.actor, r.git_commit, r.error_summary, overdue.expired_at, r.person,
        r.from_no
    from kl_internal.overdue_runs as overdue
    cross join lateral (
        select r.*
        from kl_internal.run_results as r
        where r.state_id = overdue.state_id and r.id = overdue.id
        offset 0  -- reads only the overdue runs
    ) as r
    where overdue.state_id = s.id and r.to_version_id is not null and not r.is_edit
    order by finished_at desc
    limit 1
) as a
where a.status <> 'committed' and not exists (
    select
    from kl_internal.state_versions as v
    where v.state_id = s.id and v.source = 'apply' and v.created_at > a.finished_at
        and v.run_id is distinct from a.id::text
        and v.version_no > a.from_no  -- for the index
    offset 0  -- forces an index lookup, whatever the row estimates
);

comment on view kl.failed_applies is
'One row for each state whose last apply failed, or ended early after it had changed the state.

The columns are those of kl.apply_runs. A later apply removes the row. The server cannot tell
whether an apply failed if Terraform ran without kl, so those applies are never listed.';

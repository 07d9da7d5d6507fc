-- Step 2: copy the rows that need no version. This runs right after migration 0006, so later
-- migrations convert these rows like those of any other database.

delete from kl_internal.environments;
delete from kl_internal.workspaces;

insert into kl_internal.workspaces (id, public_id, name, created_at)
select w.id, w.public_id, w.name, w.created_at
from kl_format_1.workspaces as w;

insert into kl_internal.environments (id, workspace_id, public_id, name, created_at, is_default)
select
    e.id, e.workspace_id, e.public_id, e.name, e.created_at,
    (w.name, e.name) = ('default', 'default')
from kl_format_1.environments as e
join kl_format_1.workspaces as w on w.id = e.workspace_id;

insert into kl_internal.analyst_environments (login, environment_id)
select a.login, a.environment_id
from kl_format_1.analyst_environments as a;

insert into kl_internal.tokens (
    id, name, hash, hint, permissions, environment_id, state_prefix, created_at, created_by,
    expires_at, last_used_at, revoked_at
)
select
    t.id, t.name, t.token_hash, t.hint, t.scopes, t.environment_id, t.state_prefix, t.created_at,
    t.created_by, t.expires_at, t.last_used_at, t.revoked_at
from kl_format_1.api_tokens as t;

insert into kl_internal.states (id, environment_id, name, created_at, deleted_at)
select s.id, s.environment_id, s.name, s.created_at, s.deleted_at
from kl_format_1.states as s;

insert into kl_internal.provider_configs (state_id, provider, config, actor, updated_at)
select c.state_id, c.provider, c.config, coalesce(c.actor, ''), c.updated_at
from kl_format_1.provider_configs as c;

-- A name that was locked but never written has events, and no state that could supply the name.
insert into kl_internal.events (state_id, id, kind, actor, principal, detail, occurred_at)
overriding system value
select
    coalesce(e.state_id, '00000000-0000-0000-0000-000000000000'), e.id, e.kind,
    coalesce(e.actor, e.principal), e.principal,
    jsonb_strip_nulls(jsonb_build_object('state', nullif(e.state_name, s.name))) || e.detail,
    e.occurred_at
from kl_format_1.events as e
left join kl_format_1.states as s on s.id = e.state_id;

select setval(pg_get_serial_sequence('kl_internal.events', 'id'), max(e.id))
from kl_internal.events as e;

-- Native locks are not copied: they end with their leases, and step 1 found no active lease.
insert into kl_internal.reservations (
    state_id, holder, slice, info, principal, writes, reads, created_at
)
select l.state_id, l.lock_id, '', l.lock_info::json, l.principal, '{(,)}', '{}', l.acquired_at
from kl_format_1.state_locks as l
where l.kind = 'terraform';

update kl_format_1.apply_runs as a
set status = 'expired', finished_at = r.expires_at
from kl_format_1.resource_reservations as r
where r.apply_id = a.id and a.status = 'running';

insert into kl_internal.apply_runs (
    state_id, id, from_no, actor, principal, status, source_serial, committed_serial, info,
    resources_planned, resources_applied, error_summary, started_at, finished_at
)
select
    r.state_id, r.id, coalesce(v.version_no, 0), coalesce(r.actor, r.principal), r.principal,
    r.status, r.source_serial, r.committed_serial, r.info, r.resources_planned,
    r.resources_applied, r.error_summary, r.started_at, r.finished_at
from kl_format_1.apply_runs as r
left join kl_format_1.state_versions as v on v.id = r.from_version_id;

update kl_format_1.refresh_runs as r
set status = 'failed', finished_at = now(), error_summary = 'interrupted by an upgrade'
where r.status = 'running';

insert into kl_internal.refresh_runs (
    state_id, id, from_no, to_no, status, actor, principal, resources_checked, resources_changed,
    resources_failed, resources_superseded, error_summary, started_at, renewed_at, finished_at
)
select
    r.state_id, r.id, f.version_no, t.version_no, r.status, coalesce(r.actor, r.principal, ''),
    coalesce(r.principal, ''), r.resources_checked, r.resources_changed, r.resources_failed,
    r.resources_superseded, r.error_summary, r.started_at, r.started_at, r.finished_at
from kl_format_1.refresh_runs as r
join kl_format_1.state_versions as f on f.id = r.from_version_id
left join kl_format_1.state_versions as t on t.id = r.to_version_id;

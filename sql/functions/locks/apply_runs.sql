-- The column info holds whatever JSON the client passed to kl.begin_apply_run, so the expressions
-- that read info must not raise an error for any value.
create or replace view kl.apply_runs
with (security_barrier)
as
select
    r.id as apply_id, r.state_id, s.name as state_name, r.from_version_id, r.to_version_id, r.actor,
    r.principal, shown.status, r.source_serial, r.last_serial as committed_serial, r.info,
    r.resources_planned, r.resources_applied,
    kl_internal.shown_reason(r.error_summary, r.status) as error_summary,
    r.started_at, coalesce(r.finished_at, overdue.expired_at) as finished_at,
    r.lane, r.git_commit,
    coalesce(nullif(r.info ->> 'invocation', ''), r.id::text) as invocation_id,
    r.info ->> 'root' as root,
    case
        when r.info ->> 'result' in ('failed', 'stopped', 'not run', 'incomplete')
            then r.info ->> 'result'
        when r.status <> 'committed' then shown.status
        when r.info ->> 'empty_plan' = 'true' then 'unchanged'
        else 'applied'
    end as result,
    kl_internal.web_url_or_null(r.info ->> 'job_url') as job_url,
    r.info ->> 'review' is not null as reviewed,
    kl_internal.strings_in(r.info -> 'overrides') as overrides,
    kl_internal.strings_in(r.info -> 'failed_addresses') as failed_addresses,
    coalesce(r.source ->> 'branch', r.info ->> 'branch', r.info #>> '{pull_request,branch}')
        as branch,
    kl_internal.pull_request_number(r.source, r.info) as pull_request,
    kl_internal.web_url_or_null(
        coalesce(r.source #>> '{work,pull_request,url}', r.info #>> '{pull_request,url}')
    ) as pull_request_url,
    nullif(r.source -> 'uncommitted', 'null') <> '[]' as has_uncommitted_edits,
    r.person,
    (
        select environment.state_prefix
        from kl_internal.named_environments as environment
        where environment.id = s.environment_id
    ) || s.name as short_name
from kl_internal.run_results as r
join kl_internal.permitted_states as s on s.id = r.state_id
cross join lateral (
    select case when r.status = 'running' then (
        select run.expired_at
        from kl_internal.overdue_runs as run
        where run.state_id = r.state_id and run.id = r.id
    ) end
) as overdue (expired_at)
cross join lateral (
    select case when overdue.expired_at is null then r.status else 'expired' end
) as shown (status)
where not r.is_edit and case
    when s.deleted_at is null then true
    when not kl_internal.is_purged(s.pruned_versions, s.version_no) then true
end is not null;  -- CASE ... IS NOT NULL keeps this filter from lowering the row estimate

comment on view kl.apply_runs is
'One row for each kl apply and each run of the state engine protocol (the API for reserving and
committing single resources), finished or not.

kl apply -recursive has a row for each root module that it did not skip. If kl planned a root module
more than once, the latest row has its result. The values of the columns from lane to
has_uncommitted_edits are reported by the client. kl state edit does not count as an apply, and has
no row.';
comment on column kl.apply_runs.short_name is 'The name that commands and functions accept.';
comment on column kl.apply_runs.status is
'running, committed, failed, aborted or expired. expired: the client has reported no result, and was
probably killed. Its lease has ended, or its lock was released: by force, or over a minute ago.';
comment on column kl.apply_runs.lane is
'How kl apply ran Terraform: native-slice (on a slice of the state) or full-trunk-fallback (on the
whole state, in the root module''s own directory, with the backend''s ordinary lock). Null unless kl
apply made or used a plan.';
comment on column kl.apply_runs.invocation_id is 'The same in all rows of one kl apply command.';
comment on column kl.apply_runs.root is 'The name of the root module, for kl apply -recursive.';
comment on column kl.apply_runs.result is
'The outcome that kl reports: applied, unchanged, failed, stopped, not run or incomplete. If kl
reported no outcome and the run''s status is not committed, this equals the column status.
error_summary has the reason.';
comment on column kl.apply_runs.error_summary is
'Why the run did not complete. A reason that may name other states is hidden from a caller who is
limited to some states or environments.';
comment on column kl.apply_runs.job_url is 'The http or https URL of the CI job.';
comment on column kl.apply_runs.reviewed is
'Whether the apply was limited to the changes in a review file.';
comment on column kl.apply_runs.overrides is
'The flags of the command that disabled a safety check, such as -ignore-other-states.';
comment on column kl.apply_runs.failed_addresses is
'Up to 100 addresses at which Terraform failed. An instance key that may be secret is masked.';
comment on column kl.apply_runs.branch is
'The branch that was planned. For a pull request, it is the source branch.';
comment on column kl.apply_runs.pull_request is
'The number of the pull request or merge request, under Atlantis, GitHub Actions or GitLab.';
comment on column kl.apply_runs.pull_request_url is 'The http or https URL of the pull request.';
comment on column kl.apply_runs.has_uncommitted_edits is
'Whether the plan read files that differed from the commit. Null if that was not recorded, as for a
plan without changes.';
comment on column kl.apply_runs.person is
'The signed-in person, as proven by the identity provider. Null for the token of a CI job, for one
from kld token create, and for a run that recorded no person.';

-- Return the number of the pull request in which a run was planned (from p_source), or else of the
-- one in which it was applied (from p_info). The arguments are columns of apply_runs. Inlined.
create or replace function kl_internal.pull_request_number(p_source jsonb, p_info jsonb)
returns integer
language sql immutable parallel safe
as $$
    select pg_catalog.substring(
        coalesce(p_source #>> '{work,pull_request,number}', p_info #>> '{pull_request,number}'),
        '^[0-9]{1,9}$'
    )::integer;
$$;

-- The text if it is an http or https URL, otherwise null. The web UI renders the result as a link,
-- so other schemes, such as javascript:, must not pass. Inlined.
create or replace function kl_internal.web_url_or_null(p_text text)
returns text
language sql immutable parallel safe
as $$
    select case when p_text ~* '^https?://[^[:space:][:cntrl:]]+$' then p_text end;
$$;

-- The string elements of a JSON array. Any other JSON value gives an empty array.
create or replace function kl_internal.strings_in(p_value jsonb)
returns text[]
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select element.value #>> '{}'
        from jsonb_array_elements(
            case when jsonb_typeof(p_value) = 'array' then p_value end
        ) as element (value)
        where jsonb_typeof(element.value) = 'string'
    );
$$;

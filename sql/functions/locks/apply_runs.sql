-- A client of the protocol can put any JSON into info, so no column may fail on it.
create or replace view kl.apply_runs
with (security_barrier)
as
select
    r.id as apply_id, r.state_id, s.name as state_name, r.from_version_id, r.to_version_id, r.actor,
    r.principal, r.status, r.source_serial, r.last_serial as committed_serial, r.info,
    r.resources_planned, r.resources_applied, r.error_summary, r.started_at, r.finished_at,
    r.lane, r.git_commit,
    coalesce(nullif(r.info ->> 'invocation', ''), r.id::text) as invocation_id,
    r.info ->> 'root' as root,
    case
        when r.info ->> 'result' in ('failed', 'stopped', 'not run', 'incomplete')
            then r.info ->> 'result'
        when r.status <> 'committed' then r.status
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
    r.person
from kl_internal.run_results as r
join kl_internal.permitted_states as s on s.id = r.state_id
where not r.is_edit and case
    when s.deleted_at is null then true
    when s.id not in (select purged.id from kl_internal.purged_states as purged) then true
end is not null;  -- keeps the condition out of the row estimate

comment on view kl.apply_runs is
'One row for each kl apply and each run of the state engine protocol, finished or not.

kl apply -recursive has a row for each root module that it did not skip. If kl planned a root module
more than once, the latest row has its result. The client reports the columns from lane on, except
person. kl state edit is no apply, and has no row.';
comment on column kl.apply_runs.lane is
'native-slice or full-trunk-fallback if kl apply made or used a plan, otherwise null.';
comment on column kl.apply_runs.invocation_id is 'The same in all rows of one kl apply command.';
comment on column kl.apply_runs.root is 'The name of the root module, for kl apply -recursive.';
comment on column kl.apply_runs.result is
'applied, unchanged, failed, stopped, not run or incomplete, as kl reports it; otherwise the status.
error_summary has the reason.';
comment on column kl.apply_runs.job_url is 'The http or https URL of the CI job.';
comment on column kl.apply_runs.reviewed is 'Whether a review file bounded the apply.';
comment on column kl.apply_runs.overrides is
'The given flags that switch off a guard, such as -ignore-other-states.';
comment on column kl.apply_runs.failed_addresses is
'Up to 100 addresses at which Terraform failed. A key that may be secret is masked.';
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
from kld token create, and for a run before release 0.14.';

-- The pull request in which a run was planned, or else the one in which it ran. Inlined.
create or replace function kl_internal.pull_request_number(p_source jsonb, p_info jsonb)
returns integer
language sql immutable parallel safe
as $$
    select pg_catalog.substring(
        coalesce(p_source #>> '{work,pull_request,number}', p_info #>> '{pull_request,number}'),
        '^[0-9]{1,9}$'
    )::integer;
$$;

-- The web UI links to these, so no other scheme may pass. Inlined.
create or replace function kl_internal.web_url_or_null(p_text text)
returns text
language sql immutable parallel safe
as $$
    select case when p_text ~* '^https?://[^[:space:][:cntrl:]]+$' then p_text end;
$$;

-- The strings in a JSON array. Any other value has none.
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

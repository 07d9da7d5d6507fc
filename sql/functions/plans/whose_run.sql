-- Decide whether the earlier run p_run is the caller's own work (is_own), for kl.last_runs.
-- p_credential is the caller's (access/people.sql), or null. p_is_unnamed_job: the caller is a job
-- without the environment variable KL_ACTOR. p_work: the caller's {"pull_request": {"number",
-- "url"}, "job"}, where job is "default" for a CI job of the default branch.
--
-- If the run and the caller both have a pull request, compare the pull requests instead of the
-- actors. The actor is weak evidence: one bot may apply all pull requests, and several people may
-- trigger the jobs of one pipeline. For example, Atlantis applies pull requests 1 and 2 under one
-- name. Neither counts as the other's own work, so with -skip-reverts neither reverts the other.
--
-- only_warns: an apply without -skip-reverts may revert the run, and only prints a warning. This is
-- true for the same actor, the same pull request, or two CI jobs of the default branch. A pipeline
-- is meant to overwrite its earlier deployments, as in a rollback to a tag, or on a staging state
-- for all pull requests. Inlined.
create or replace function kl_internal.whose_run(
    p_run            kl_internal.apply_runs,
    p_credential     text,
    p_actor          text,
    p_is_unnamed_job boolean,
    p_work           jsonb
)
returns table (is_own boolean, only_warns boolean)
language sql immutable rows 1
as $$
    with earlier as (
        select
            p_run.source #>> '{work,pull_request,number}' as pull_number,
            p_run.source #>> '{work,pull_request,url}' as pull_url,
            case
                when p_run.source ? 'work' then p_run.source #>> '{work,job}'
                -- For a run without "work", infer a job of the default branch if the run
                -- came from CI and its commit equals its base commit.
                when p_run.source ->> 'base' = p_run.git_commit
                    and (p_run.is_unnamed_job or p_run.info ?| '{job_url,ci_run}')
                then 'default'
            end as job
    ),
    caller as (
        select
            p_work #>> '{pull_request,number}' as pull_number,
            p_work #>> '{pull_request,url}' as pull_url,
            p_work ->> 'job' as job
    ),
    same as (
        select
            kl_internal.is_same_actor(
                kl_internal.acting_credential_of(p_run), p_credential,
                kl_internal.actor_key(p_run.actor, p_run.is_unnamed_job)
                    = kl_internal.actor_key(p_actor, p_is_unnamed_job)
            ) as actor,
            earlier.pull_number = caller.pull_number
                and earlier.pull_url is not distinct from caller.pull_url as pull_request,
            -- 'unknown' means that a job's git clone does not know the default branch. Two such
            -- jobs count as one pipeline, since nothing shows that either is on another branch.
            earlier.job = caller.job and caller.job in ('default', 'unknown') as pipeline
        from earlier
        cross join caller
    )
    select
        case num_nonnulls(earlier.pull_number, caller.pull_number)
            when 2 then same.pull_request
            -- A pull request never matches a job of the default branch, even with the same actor.
            -- Branch names cannot separate them, because both branches may have the same name.
            when 1 then same.actor and ('default' in (earlier.job, caller.job)) is not true
            else same.actor
        end,
        (same.actor or same.pull_request or same.pipeline) is true
    from same
    cross join earlier
    cross join caller;
$$;

-- Return the key by which actors are compared. It drops @host, because the host differs between the
-- runners of one pipeline and the laptops of one person. All CI jobs without KL_ACTOR
-- (p_is_unnamed_job) share one key.
create or replace function kl_internal.actor_key(p_actor text, p_is_unnamed_job boolean)
returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_is_unnamed_job then 'job'
        else 'name ' || regexp_replace(p_actor, '(.)@.*$', '\1')
    end;
$$;

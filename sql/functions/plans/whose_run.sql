-- Decide whether an earlier run is the caller's own work, for kl.last_runs.
--
-- One bot may apply all pull requests, and several people may trigger the jobs of one pipeline. So
-- the actor decides only where nothing better is known. For example, Atlantis applies pull requests
-- 1 and 2 under one name: neither is the other's own, and -skip-reverts spares both.
--
-- Many people share a system user, such as root. So if both sides have a signed-in person
-- (access/people.sql), those names decide whether the actor is the same.
--
-- only_warns concerns an apply without -skip-reverts. A pipeline is meant to overwrite its earlier
-- deployments, as in a rollback to a tag, or on a staging state for all pull requests. Inlined.
create or replace function kl_internal.whose_run(
    p_run            kl_internal.apply_runs,
    p_person         text,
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
                -- A release before 0.13 has recorded only these signs of a job.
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
            coalesce(
                kl_internal.acting_person_of(p_run) = p_person,
                kl_internal.actor_key(p_run.actor, p_run.is_unnamed_job)
                    = kl_internal.actor_key(p_actor, p_is_unnamed_job)
            ) as actor,
            earlier.pull_number = caller.pull_number
                and earlier.pull_url is not distinct from caller.pull_url as pull_request,
            -- If neither clone knows the default branch, nothing shows that a job is off it.
            earlier.job = caller.job and caller.job in ('default', 'unknown') as pipeline
        from earlier
        cross join caller
    )
    select
        case num_nonnulls(earlier.pull_number, caller.pull_number)
            when 2 then same.pull_request
            -- The branch of a pull request may have the name of the default branch.
            when 1 then same.actor and ('default' in (earlier.job, caller.job)) is not true
            else same.actor
        end,
        (same.actor or same.pull_request or same.pipeline) is true
    from same
    cross join earlier
    cross join caller;
$$;

-- Each runner of a pipeline has another host, and so may each laptop of one person.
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

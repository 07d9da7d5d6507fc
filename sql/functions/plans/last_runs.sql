-- A plan reverts a run if it changes an object which that run changed last, and its checkout lacks
-- that run's edits. This file finds the runs. The client then asks git whether it has their edits.
--
-- For example, Ann applies a new for_each key from her branch, and a refresh then stores the
-- object's drift. Her run is still the object's last change. If plain Terraform then changes an
-- argument, that write becomes the last change. It records no git commit, so a revert of it is not
-- detected.

create or replace function kl.last_runs(
    p_state          text,
    p_objects        json,
    p_actor          text,
    p_is_unnamed_job boolean default false,
    p_blocks         text[] default '{}',
    p_clean_commits  text[] default '{}',
    p_ignored_runs   uuid[] default '{}',
    p_slice          text default '',
    p_work           json default null,
    p_unbound_tags   text[] default '{}'
)
returns table (
    run_id      uuid,
    actor       text,
    is_own      boolean,
    is_certain  boolean,
    applied_at  timestamptz,
    git_commit  text,
    git_branch  json,
    source      json,
    addresses   text[],
    only_warns  boolean
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
#variable_conflict use_column
declare
    v_state        kl_internal.states%rowtype :=
        kl_internal.find_state(p_state, 'state:read', p_slice);
    v_state_id     uuid := v_state.id;
    v_is_encrypted boolean := (kl_internal.current_version(v_state_id)).encrypted;
    v_reads_all    boolean :=
        kl_internal.may('state:read', v_state.environment_id, v_state.name, '');
    v_credential   text;
begin
    if not kl_internal.has_run_with_commit(v_state_id) then
        return;
    end if;

    v_credential := kl_internal.acting_credential();
    return query
    with changes as (
        select change.*
        from kl_internal.last_object_changes(
            v_state_id, p_slice, p_objects, p_blocks, p_ignored_runs, p_unbound_tags
        ) as change
        where not v_is_encrypted
        union all
        select change.*
        from kl_internal.last_block_changes(v_state_id, p_blocks) as change
        where v_is_encrypted
    ),
    clean as materialized (
        select plan.version_no, plan.unchanged
        from kl_internal.clean_plans as plan
        where plan.state_id = v_state_id and plan.git_commit = any (p_clean_commits)
        order by plan.version_no desc
    ),
    -- Group the objects by the run that changed them last. Leave out an object if a plan of one of
    -- p_clean_commits has found it unchanged since then.
    by_run as (
        select
            change.run_id, change.is_certain, max(change.version_no) as version_no,
            array_agg(distinct change.address order by change.address) as addresses
        from changes as change
        where not exists (
            select
            from clean
            where clean.version_no >= change.version_no and clean.unchanged @> all (change.paths)
            -- Keep this a subquery that stops at the first matching plan, usually the newest.
            offset 0
        )
        group by change.run_id, change.is_certain
    )
    select
        run.id, kl_internal.author_of_run(run), whose.is_own,
        by_run.is_certain, run.started_at, run.git_commit, (run.info -> 'git_branch')::json,
        -- Hide the hashes of uncommitted files from a caller who is limited to another slice,
        -- because a short secret could be guessed from the hash of its file. If the run's slice is
        -- unknown, it may be another one.
        case
            when v_reads_all or run.root_slice = p_slice or run.source -> 'uncommitted' = '[]'
            then run.source
            else run.source - 'uncommitted'
        end::json,
        by_run.addresses, whose.only_warns
    from by_run
    cross join lateral kl_internal.run_of(v_state_id, by_run.run_id) as run
    cross join lateral kl_internal.whose_run(
        run, v_credential, p_actor, p_is_unnamed_job,
        -- A caller that does not say what it works on may be another pull request of one actor.
        coalesce(p_work::jsonb, '{"pull_request": {"number": "unknown"}}')
    ) as whose
    where run.git_commit is not null
    order by by_run.version_no desc, by_run.is_certain desc;
end;
$$;

comment on function kl.last_runs(
    text, json, text, boolean, text[], text[], uuid[], text, json, text[]
) is
'Find the runs of kl apply that last changed some objects, each with its commit and those objects.

Creating, moving and destroying an object count as changes. Refreshes, bookkeeping (such as updated
dependencies), and drift that a run only stored do not.
p_objects: [{"address", "deposed", "moved_from"}].
p_blocks: also search all current objects of these blocks or modules. An encrypted state is searched
only for p_blocks.
p_clean_commits: leave out an object if a plan of one of these commits has found it unchanged since
its last change (kl.record_clean_plans).
p_ignored_runs: skip these runs, and find the changes before them.
p_unbound_tags: also skip an update of only these default tags, such as "tags.deployed_by".
p_work: the caller''s {"pull_request": {"number", "url"}, "job"}, as in the field "work" of source.
is_own: the run is the caller''s own work. If the run and the caller both have a pull request, it
must be the same one. If either has none, they must have the same actor, but a pull request never
matches a CI job of the default branch.
only_warns: reverting the run does not stop an apply, because the run and the caller have the same
actor or pull request, or are both CI jobs of the default branch.
is_certain: false if encrypted or pruned versions may hide a later change.
source: the run''s branch and uncommitted edits (p_source of kl.begin_scoped_apply). A caller who is
limited to p_slice gets the uncommitted edits only of a run of that slice''s root module.
Actors are compared without their @host, and all CI jobs without the environment variable KL_ACTOR
(p_is_unnamed_job) are one actor. If kl runs outside CI and without KL_ACTOR, a signed-in person is
the actor. Two signed-in persons are compared by their whole names, including any part after an @.
There, two stored tokens are also two actors.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

create or replace function kl_internal.has_run_with_commit(p_state_id uuid)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.apply_runs as run
        where run.state_id = p_state_id and run.git_commit is not null
    );
$$;

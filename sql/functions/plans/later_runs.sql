-- A branch is often applied several times, but a squash merge keeps only the final version of its
-- files, so git never finds the edits of the earlier runs. An earlier run therefore counts as
-- merged if a later run of the same branch is merged. The later run must have succeeded, must be
-- the same author's or pull request's work (whose_run.sql), and must have planned everything
-- (is_complete). Unless it belongs to a pull request, it must also have recorded each file that the
-- earlier run edited.
--
-- For example, Ann applies the for_each key a, and then the key b of the same file. A checkout that
-- has her second run's edits also has the first one's.

create or replace function kl.later_runs(p_state text, p_runs uuid[], p_slice text default '')
returns table (earlier_id uuid, run_id uuid, git_commit text, source json)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
begin
    return query
    select earlier.id, newest.id, newest.git_commit, newest.source::json
    from unnest(p_runs) as given (id)
    cross join lateral kl_internal.run_of(v_state_id, given.id) as earlier
    cross join lateral (
        select later.id, later.git_commit, later.source
        from kl_internal.apply_runs as later
        cross join lateral kl_internal.whose_run(
            later, kl_internal.acting_credential_of(earlier), earlier.actor,
            earlier.is_unnamed_job, earlier.source -> 'work'
        ) as whose
        where later.state_id = v_state_id and later.finished_at > earlier.finished_at
            and later.finished_at < earlier.finished_at + interval '30 days'
            and later.status = 'committed' and later.git_commit is not null
            and whose.is_own
            -- The source has the hashes of uncommitted files, which other slices must not get.
            and (p_slice = '' or later.root_slice = p_slice)
            and (
                later.source ->> 'branch' = earlier.source ->> 'branch'
                -- Also match by pull request, because a CI job that a GitHub comment triggers knows
                -- its pull request, but not the branch.
                or later.source #>> '{work,pull_request}' = earlier.source #>> '{work,pull_request}'
            )
            and later.source -> 'is_complete' = 'true'
            and (
                (later.source -> 'files') @> (earlier.source -> 'files')
                -- A pull request's run records all its edits, even in files that the plan did not
                -- read, so the lists of files need not be compared.
                or later.source #>> '{work,pull_request}' is not null
            )
        order by later.finished_at desc
        -- Return the three newest runs, because the newest may not be the merged one: a branch can
        -- be applied again after its merge.
        limit 3
    ) as newest
    where earlier.source -> 'files' <> '[]';
end;
$$;

comment on function kl.later_runs(text, uuid[], text) is
'Find, for each given run, the later runs of the same branch that include its edits.

If one of the later runs is merged, the given run (earlier_id) counts as merged too. Returns at most
three for each run, from the following 30 days. source: the later run''s branch and edits, as in
kl.last_runs. p_slice: return only runs of this slice''s root module, which a token for that slice
may read.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- A change is a row of kl.state_history: the versions that one run saved, listed under the last of
-- them. The view has the changes of all states. list_activity.sql finds one page of them.

create or replace view kl.activity
with (security_barrier)
as
select save.*
from kl_internal.described_saves as save
cross join lateral (
    select
    where kl_internal.ends_change(save.state_id, save.version_no, 'infinity')
    offset 0  -- keeps the call from moving below the sort, where it would run for every save
) as is_change
-- PostgreSQL does not push a query's "order by" into a security barrier.
order by save.created_at desc, save.state_id desc, save.version_no desc;

comment on view kl.activity is
'One row for each change of each state, also of a deleted one: when, by whom, and how large.

As in kl.state_history, the versions that one run saved are one row, for the last of them. Refreshes
that found nothing have no row, and neither has a deleted state whose versions are all pruned. To
get only the latest changes, call kl.list_activity.';
comment on column kl.activity.state_id is 'The ID of the state. Join views on it.';
comment on column kl.activity.state_name is 'The name of the state within its environment.';
comment on column kl.activity.short_name is 'The name that commands and functions accept.';
comment on column kl.activity.version_no is 'The last version that the change saved.';
comment on column kl.activity.created_at is
'When that version was written. An imported version has its original date.';
comment on column kl.activity.source is
'The kind of write: apply, http_backend, import, refresh, move, remove, rollback or edit.';
comment on column kl.activity.operation is
'The operation that Terraform''s lock names, such as OperationTypeApply.';
comment on column kl.activity.author is
'The column person, or the name of the token if no person is known.';
comment on column kl.activity.person is 'Who made the change, as in kl.version_author.';
comment on column kl.activity.person_id is 'The person''s verified ID, as in kl.version_author.';
comment on column kl.activity.token_name is 'The name of the token that wrote the version.';
comment on column kl.activity.git_commit is 'The git commit, as in kl.version_author.';
comment on column kl.activity.ci_run is 'The CI run, as in kl.version_author.';
comment on column kl.activity.proven is
'The names of the columns that an identity provider has verified.';
comment on column kl.activity.saves is 'How many versions the change saved.';
comment on column kl.activity.added is
'How many resource objects it added. Null if a version to compare is encrypted or pruned.';
comment on column kl.activity.changed is 'How many it changed or moved, or null like added.';
comment on column kl.activity.removed is 'How many it removed, or null like added.';
comment on column kl.activity.changed_outputs is
'How many outputs it added, changed or removed, or null like added.';
comment on column kl.activity.run_id is 'The ID of Terraform''s lock, or of a run.';
comment on column kl.activity.invocation_id is
'The kl apply command, as in kl.apply_runs. Null if the change has no row there.';
comment on column kl.activity.run_status is 'The column status of that row in kl.apply_runs.';
comment on column kl.activity.encrypted is 'Whether the client encrypted the version.';
comment on column kl.activity.pruned is 'Whether kl prune has removed the version''s contents.';
comment on column kl.activity.state_deleted_at is 'When the state was deleted. Null if it exists.';
comment on column kl.activity.first_addresses is
'The addresses of the first three objects that it added, changed or removed: resources in the order
of kl.diff_versions, then outputs. Null like added.';
comment on column kl.activity.bypassed_policies is
'The enforced policies that the change has bypassed, as with -lock=false. Null if there are none.';

-- The versions that may end a change, without a permission check.
create or replace view kl_internal.authored_saves as
select
    version.state_id, version.version_no, version.created_at, version.run_id, version.source,
    version.operation, version.encrypted, version.pruned,
    kl_internal.author_name(version.imported, version.identity, version.actor) as author
from kl_internal.changing_versions as version;

-- The saves that the caller may see, each described as the change up to that save.
create or replace view kl_internal.described_saves as
select
    save.state_id, save.state_name,
    (
        select environment.state_prefix
        from kl_internal.named_environments as environment
        where environment.id = save.environment_id
    ) || save.state_name as short_name,
    save.version_no, save.created_at, save.source, save.operation, save.author, origin.person,
    origin.person_id, origin.token_name, origin.git_commit, origin.ci_run, origin.proven,
    size.saves, size.added, size.changed, size.removed, size.changed_outputs, save.run_id,
    origin.invocation_id, origin.run_status, save.encrypted, save.pruned, save.state_deleted_at,
    size.first_addresses,
    kl_internal.bypassed_policies(save.state_id, save.version_no) as bypassed_policies
from (
    -- Sort before describing, so that a query with a limit describes only the rows that it returns.
    select
        save.*, state.name as state_name, state.environment_id, state.deleted_at as state_deleted_at
    from kl_internal.authored_saves as save
    join kl_internal.permitted_states as state on state.id = save.state_id
    order by save.created_at desc, save.state_id desc, save.version_no desc
) as save
cross join lateral kl_internal.origin_of_save(save.state_id, save.version_no) as origin
left join lateral (
    -- The function returns one row. The aggregates prove that to the planner, which then skips the
    -- comparison for a query that uses no count.
    select
        max(own.saves), max(own.added), max(own.changed), max(own.removed), max(own.outputs),
        max(own.first_addresses)
    from kl_internal.size_of_change(save.state_id, save.version_no) as own
) as size (saves, added, changed, removed, changed_outputs, first_addresses) on true;

-- Whether a version was the last save of a change at the time p_as_of. A state that was
-- removed permanently has no changes.
create or replace function kl_internal.ends_change(
    p_state_id   uuid,
    p_version_no bigint,
    p_as_of      timestamptz
)
returns boolean
language plpgsql stable
security definer  -- analysts call it through kl.activity
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    if exists (select from kl_internal.purged_states as purged where purged.id = p_state_id) then
        return false;
    end if;
    return exists (
        select
        from kl_internal.version_of(p_state_id, p_version_no) as version
        where not kl_internal.found_nothing(version) and not exists (
            select
            from kl_internal.run_saves(p_state_id, version.run_id) as later
            where later.version_no > p_version_no and later.created_at <= p_as_of
                and not kl_internal.found_nothing(later)
        )
    );
end;
$$;

-- Whether a version is a refresh that found nothing. Such a version can still be one of
-- changing_versions, for example if it is the first after its state has ceased to be a mirror.
create or replace function kl_internal.found_nothing(p_version kl_internal.state_versions)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_version.source <> 'refresh' or p_version.encrypted then
        return false;
    end if;
    return exists (
        select
        from kl_internal.version_of(p_version.state_id, p_version.version_no - 1) as previous
        where kl_internal.changed_nothing(p_version, previous)
    );
end;
$$;

-- The versions that a run saved. OFFSET 0 keeps the caller's conditions from choosing an index that
-- also has the state's other versions. Inlined.
create or replace function kl_internal.run_saves(p_state_id uuid, p_run_id text)
returns setof kl_internal.state_versions
language sql stable
as $$
    select version.*
    from kl_internal.state_versions as version
    where version.state_id = p_state_id and version.run_id = p_run_id
    offset 0;
$$;

-- Who wrote a version, and in which run of kl.apply_runs.
create or replace function kl_internal.origin_of_save(p_state_id uuid, p_version_no bigint)
returns table (
    token_name    text,
    person        text,
    git_commit    text,
    ci_run        text,
    proven        text[],
    person_id     text,
    invocation_id text,
    run_status    text
)
language plpgsql stable rows 1
security definer  -- analysts call it through kl.activity
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    select author.*, run.invocation_id, run.status
    from kl_internal.state_versions as version
    cross join lateral kl_internal.author_of(version) as author
    left join lateral (
        select
            coalesce(nullif(run.info ->> 'invocation', ''), run.id::text),
            case
                when run.status <> 'running' then run.status
                when exists (
                    select
                    from kl_internal.overdue_runs as overdue
                    where overdue.state_id = run.state_id and overdue.id = run.id
                    offset 0  -- reads only this run
                ) then 'expired'
                else 'running'
            end
        from kl_internal.apply_runs as run
        where run.state_id = p_state_id and run.id = kl_internal.uuid_or_null(version.run_id)
            and version.source <> 'edit'  -- kl.apply_runs omits edits
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as run (invocation_id, status) on true
    where version.state_id = p_state_id and version.version_no = p_version_no;
end;
$$;

-- Count what a run changed up to its version p_version_no, as kl.state_history does. The
-- first addresses come from the same rows, so they cost no further reads.
create or replace function kl_internal.size_of_change(p_state_id uuid, p_version_no bigint)
returns table (
    saves           bigint,
    added           bigint,
    changed         bigint,
    removed         bigint,
    outputs         bigint,
    first_addresses text[]
)
language plpgsql stable rows 1
security definer  -- analysts call it through kl.activity
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_earlier int8multirange;
    v_from_no bigint;
    -- The versions that other runs saved in between.
    v_others  int8multirange;
begin
    select
        coalesce(range_agg(int8range(earlier.version_no, earlier.version_no, '[]')), '{}'),
        count(*) + 1
    into v_earlier, saves
    from kl_internal.version_of(p_state_id, p_version_no) as version
    cross join lateral kl_internal.run_saves(p_state_id, version.run_id) as earlier
    where earlier.version_no < p_version_no;
    v_from_no := coalesce(lower(v_earlier), p_version_no) - 1;
    v_others := int8multirange(int8range(v_from_no + 1, p_version_no)) - v_earlier;

    if kl_internal.can_compare(p_state_id, v_from_no, p_version_no, v_others) then
        with own as (
            select change.*, starts_with(change.path, E'output\x02') as is_output
            from kl_internal.followed_changes(p_state_id, v_from_no, p_version_no, v_others)
                as change
        )
        select
            count(*) filter (where not own.is_output and own.old_id is null),
            count(*) filter (where not own.is_output and own.old_id + own.new_id is not null),
            count(*) filter (where not own.is_output and own.new_id is null),
            count(*) filter (where own.is_output),
            array(
                select named.address
                from own as named
                order by named.is_output, kl_internal.natural_key(named.path) collate "C"
                limit 3
            )
        into added, changed, removed, outputs, first_addresses
        from own;
    end if;
    return next;
end;
$$;

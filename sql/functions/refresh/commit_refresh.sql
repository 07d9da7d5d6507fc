create or replace function kl.commit_refresh(
    p_state            text,
    p_run_id           uuid,
    p_gone             bigint[],
    p_upgraded         bigint[],
    p_checked          integer,
    p_failed           integer default 0,
    p_error            text default null,
    p_dry_run          boolean default false,
    p_accept_deletions boolean default false,
    p_providers        jsonb default null,
    p_doubtful         bigint[] default '{}',
    p_skipped          bigint[] default '{}',
    p_ignore_changes   jsonb default null
)
returns table (version_no bigint, serial numeric, changes json, superseded bigint)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
as $$
#variable_conflict use_column
declare
    v_state     kl_internal.states%rowtype := kl_internal.lock_state_row(p_state);
    v_run       kl_internal.refresh_runs%rowtype := kl_internal.running_refresh(v_state, p_run_id);
    v_base      kl_internal.state_versions%rowtype := kl_internal.native_version(v_state.id);
    v_writes    boolean := p_failed = 0 and not p_dry_run;
    v_paths     kl_internal.paths := (kl_internal.find_slice(v_state.id, v_run.slice)).writes;
    v_unconfirmed   bigint[] := '{}';
    v_closed    bigint[];
    v_conflicts kl_internal.conflict[];
    v_version   kl_internal.state_versions%rowtype;
begin
    if not p_accept_deletions then
        v_unconfirmed := kl_internal.unconfirmed_deletions(
            v_state.id, v_run.from_no, v_paths, p_gone, p_doubtful, p_skipped
        );
    end if;
    select r.closed, r.superseded into v_closed, superseded
    from kl_internal.refreshed_objects(
        v_state.id, v_run.from_no, array(select unnest(p_gone) except select unnest(v_unconfirmed))
    ) as r;
    v_conflicts := kl_internal.operation_conflicts(v_state.id, v_closed);
    if v_writes and cardinality(v_conflicts) > 0 then
        perform kl_internal.raise_conflict(v_conflicts);
    end if;

    begin
        -- The serial makes saved plans stale, so it rises only if an object changes.
        v_version := kl_internal.write_version(
            v_state.id, ('refresh', null, p_run_id::text, null), v_closed, '{}',
            (case when v_closed = '{}' then v_base.serial end, null, null, null)
        );
        update kl_internal.drift as d
        set kind = 'normalized'
        where d.state_id = v_state.id and d.found_no = v_version.version_no
            and (d.before_id in (select unnest(p_upgraded))) is true;  -- keeps the lookup hashed
        perform kl_internal.record_unconfirmed(
            v_state.id, v_version.version_no, v_run.from_no, v_paths, v_unconfirmed, p_doubtful,
            p_skipped
        );
        perform kl_internal.classify_again(v_state.id, 'apply');  -- it may have had no schema
        perform kl_internal.explain_drift(v_state.id);
        if p_ignore_changes is not null then
            perform kl_internal.record_ignore_changes(v_state.id, v_paths, p_ignore_changes);
        end if;
        perform kl_internal.apply_drift_rules(v_state.id);
        changes := kl_internal.refresh_changes(
            v_state.id, v_version.version_no, v_paths, p_skipped
        );
        if not v_writes then
            raise exception using errcode = 'KL999';
        end if;
        version_no := v_version.version_no;
        serial := v_version.serial;
    exception
        when sqlstate 'KL999' then  -- rolls the version back, but keeps the variables
            perform kl_internal.clear_stage();
    end;

    update kl_internal.refresh_runs as r
    set status = case when p_failed = 0 then 'succeeded' else 'failed' end,
        finished_at = clock_timestamp(), to_no = version_no, error_summary = p_error,
        resources_checked = p_checked, resources_failed = p_failed,
        resources_changed = json_array_length(changes),
        resources_superseded = superseded, providers = p_providers,
        confirmed = case
            when v_writes
                then kl_internal.confirmed_paths(v_state.id, v_paths, p_skipped || v_unconfirmed)
        end
    where r.state_id = v_state.id and r.id = p_run_id;
    return next;
end;
$$;

comment on function kl.commit_refresh(
    text, uuid, bigint[], bigint[], integer, integer, text, boolean, boolean, jsonb, bigint[],
    bigint[], jsonb
) is
'Save the results of a refresh as a new version, and end the refresh.

First stage the objects that providers returned, in the same transaction. Over HTTP, they are in the
field "resources", as in a state document. p_gone, p_upgraded: IDs of objects that no longer exist,
and of those that only a newer schema changed. p_checked, p_failed: how many objects were read or
failed. If one failed, or with p_dry_run, nothing is written and version_no is null; the other
columns are the same. p_providers: the version of each provider that ran, for the history.
p_ignore_changes: the ignore_changes of the root module, as {"aws_instance.web": ["tags"]}; null
keeps the recorded ones.

With the wrong region or account, a provider reports everything as gone. So an object leaves the
state only if the same refresh found another one of its type under the same provider address and in
the same slice, or with p_accept_deletions. The providers time and tls have no account, and need no
such witness. All other gone objects stay, and are listed as deleted. p_doubtful: gone objects that
no other object can confirm; open drift of kind "changed" stays as it is. p_skipped: objects for
which the refresh got no result.

changes: address, deposed and kind of each changed object; kind "settled" is drift that ended;
is_kept: the object is gone, but stays in the state. superseded: how many objects another client has
written since; they are left unchanged.
Locks: state row. Raises: KL001, KL002, KL003, KL101, KL102, KL201, KL204, KL205, KL206, KL301,
KL303, KL306.';

-- The column "changes" of kl.commit_refresh.
create or replace function kl_internal.refresh_changes(
    p_state_id   uuid,
    p_version_no bigint,
    p_paths      kl_internal.paths,
    p_skipped    bigint[]
)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(json_agg(json_build_object(
        'address', d.address, 'deposed', d.deposed, 'is_kept', k.is_kept,
        'kind', case
            when d.settled_no is not null then 'settled'
            -- Drift that was reported before is not new if only ignored values have changed since.
            when d.kind = 'changed' and (
                select kl_internal.is_ignored(p_state_id, d.address, o.id, d.after_id)
                from kl_internal.objects as o
                where o.state_id = p_state_id and o.path = d.path and o.closed_no is not null
                    and o.closed_no + 0 = p_version_no  -- by path, not among all that it closed
                    and o.id <> d.before_id
            ) then 'ignored'
            else d.kind
        end
    ) order by d.path), '[]')
    from kl_internal.drift as d
    cross join lateral (
        select d.settled_at is null and d.kind = 'deleted' and d.after_id is not null
    ) as k (is_kept)
    where d.state_id = p_state_id and (
        p_version_no in (d.found_no, d.settled_no)
        or k.is_kept and p_paths @> d.path and d.after_id not in (select unnest(p_skipped))
    );
$$;

create or replace function kl_internal.running_refresh(p_state kl_internal.states, p_run_id uuid)
returns kl_internal.refresh_runs
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_run kl_internal.refresh_runs%rowtype;
begin
    select r.* into v_run
    from kl_internal.refresh_runs as r
    where r.state_id = p_state.id and r.id = p_run_id;
    if not found then
        raise exception using
            errcode = 'KL204', detail = json_build_object('run_id', p_run_id),
            message = format('state "%s" has no refresh %s', p_state.name, p_run_id);
    elsif v_run.status <> 'running' then
        raise exception using
            errcode = 'KL306', message = format('the refresh has ended already: %s', v_run.status),
            detail = json_build_object('run_id', p_run_id, 'status', v_run.status);
    end if;
    return v_run;
end;
$$;

-- Match the staged objects with those that a refresh read. Only changed objects stay staged.
-- closed: the objects that they replace, and those that are gone.
create or replace function kl_internal.refreshed_objects(
    p_state_id     uuid,
    p_from_no      bigint,
    p_gone         bigint[],
    out closed     bigint[],
    out superseded bigint
)
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
as $$
begin
    with left_alone as (
        delete from kl_internal.staged_objects as s
        where s.xact = pg_current_xact_id() and not exists (
            select
            from kl_internal.objects as o
            where o.state_id = p_state_id and o.path = kl_internal.object_path(s.address, s.deposed)
                and o.closed_no is null and o.opened_no <= p_from_no
        )
        returning s.digest
    )
    select count(*) into superseded from left_alone;

    -- A provider response that differs only in representation changes nothing.
    delete from kl_internal.staged_objects as s
    using kl_internal.objects as o
    cross join lateral (select kl_internal.projected(o.body) offset 0) as d (old)
    where s.xact = pg_current_xact_id() and o.state_id = p_state_id and o.closed_no is null
        and o.path = kl_internal.object_path(s.address, s.deposed)
        and d.old - 'attributes' = kl_internal.projected(s.body) - 'attributes'
        and kl_internal.value_change(
            d.old -> 'attributes', kl_internal.projected(s.body) -> 'attributes'
        ) is null;

    select
        coalesce(array_agg(o.id) filter (where o.closed_no is null), '{}'),
        superseded + count(o.closed_no)
    into closed, superseded
    from (
        select o.id, o.closed_no
        from kl_internal.staged_objects as s
        join kl_internal.objects as o
            on o.state_id = p_state_id and o.closed_no is null
            and o.path = kl_internal.object_path(s.address, s.deposed)
        where s.xact = pg_current_xact_id()
        union all
        select o.id, o.closed_no
        from kl_internal.objects as o
        where o.state_id = p_state_id and o.id = any (p_gone)
    ) as o;
end;
$$;

create or replace function kl.state_history(
    p_state      text,
    p_limit      bigint default null,
    p_every_save boolean default false
)
returns table (
    version_no         bigint,
    version_id         uuid,
    serial             numeric,
    source             text,
    operation          text,
    actor              text,
    run_id             text,
    terraform_version  text,
    created_at         timestamptz,
    encrypted          boolean,
    objects            bigint,
    added              bigint,
    changed            bigint,
    removed            bigint,
    versions           bigint,
    tags               text[],
    opened             bigint,
    closed             bigint,
    from_version_no    bigint,
    token_name         text,
    person             text,
    git_commit         text,
    ci_run             text,
    proven             text[],
    person_id          text,
    changed_outputs    bigint,
    author             text,
    bypassed_policies  text[]
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
begin
    return query
    select
        v.version_no, v.id, v.serial, v.source, v.operation, v.actor, v.run_id, v.terraform_version,
        v.created_at, v.encrypted, v.object_count, d.added, d.changed, d.removed, r.versions,
        array(
            select t.tag
            from kl_internal.version_tags as t
            where t.state_id = v.state_id and r.saves @> t.version_no
            order by t.tag
        ),
        d.added + d.changed, d.changed + d.removed, r.from_no, a.*, d.outputs,
        kl_internal.author_name(v.imported, v.identity, v.actor),
        kl_internal.bypassed_policies(v.state_id, v.version_no)
    from kl_internal.latest_runs(v_state, p_limit, p_every_save) as r
    cross join lateral kl_internal.version_of(v_state.id, r.to_no) as v
    cross join lateral kl_internal.author_of(v) as a
    cross join lateral (select int8multirange(range_merge(r.saves)) - r.saves) as o (others)
    left join lateral (
        select
            count(*) filter (where not k.is_output and c.old_id is null),
            count(*) filter (where not k.is_output and c.old_id + c.new_id is not null),
            count(*) filter (where not k.is_output and c.new_id is null),
            count(*) filter (where k.is_output)
        from kl_internal.followed_changes(v_state.id, r.from_no, r.to_no, o.others) as c
        cross join lateral (select starts_with(c.path, E'output\x02')) as k (is_output)
    ) as d (added, changed, removed, outputs)
        on kl_internal.can_compare(v_state.id, r.from_no, r.to_no, o.others)
    order by v.version_no desc;
end;
$$;

comment on function kl.state_history(text, bigint, boolean) is
'List the changes of a state, newest first: who made them, when, and how much they changed.

Terraform may save several versions during one apply. They share a run_id and appear as one row, for
the last version, even if other runs saved in between. Refreshes that found nothing are left out,
unless they wrote the current version or a tagged one. versions: how many versions the row stands
for. from_version_no: the version before the first of them. added, changed and removed count the
resource objects of this run alone, and a moved one is changed; opened is added + changed, and
closed is changed + removed. They are null if a version to compare was encrypted by the client, or
pruned. changed_outputs: how many outputs the run added, changed or removed. token_name, person,
git_commit, ci_run, proven, person_id, author, bypassed_policies: as in kl.version_author.
p_every_save: a row for each version. p_limit: the maximum number of rows.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts, report.';

-- The versions behind the latest p_limit rows of kl.state_history. A listed version stands for
-- itself and the omitted versions directly before it. "saves" has these ranges for all listed
-- versions of one run, from_no is the version before them, and to_no is the last of them.
create or replace function kl_internal.latest_runs(
    p_state      kl_internal.states,
    p_limit      bigint,
    p_every_save boolean
)
returns table (from_no bigint, to_no bigint, versions bigint, saves int8multirange)
language plpgsql stable rows 20
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    if p_every_save then
        return query
        select
            version.version_no - 1, version.version_no, 1::bigint,
            int8multirange(int8range(version.version_no, version.version_no, '[]'))
        from kl_internal.state_versions as version
        where version.state_id = p_state.id
        order by version.version_no desc
        limit p_limit;
        return;
    end if;
    return query
    -- PostgreSQL computes a recursive query only as far as the limit needs it.
    with recursive listed (version_no) as (
        select p_state.version_no
        union all
        select kl_internal.last_listed(p_state, later.version_no - 1)
        from listed as later
        where later.version_no > 0
    )
    select run.from_no, run.to_no, run.versions, run.saves
    from listed
    cross join lateral kl_internal.version_of(p_state.id, listed.version_no) as version
    cross join lateral (
        select
            min(save.from_no), max(save.version_no), sum(save.version_no - save.from_no)::bigint,
            range_agg(int8range(save.from_no, save.version_no, '(]'))
        from (
            select own.version_no, kl_internal.last_listed(p_state, own.version_no - 1) as from_no
            from (
                select version.version_no
                union all
                select other.version_no
                from kl_internal.state_versions as other
                where other.state_id = p_state.id and other.run_id = version.run_id
                    and other.version_no <> version.version_no
                    and kl_internal.last_listed(p_state, other.version_no) = other.version_no
            ) as own
            offset 0  -- calls the function once for all aggregates
        ) as save
    ) as run (from_no, to_no, versions, saves)
    where run.to_no = listed.version_no
    limit p_limit;
end;
$$;

-- The last version up to p_version_no that kl.state_history lists, or 0. It omits a refresh that
-- found nothing, unless its version is current, tagged, or the first of a pruned or kept range.
create or replace function kl_internal.last_listed(p_state kl_internal.states, p_version_no bigint)
returns bigint
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set enable_sort = off  -- read backwards by index, whatever statistics say
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select coalesce(max(listed.version_no), 0)
        from (
            (
                select version.version_no
                from kl_internal.changing_versions as version
                where version.state_id = p_state.id and version.version_no <= p_version_no and (
                    version.source <> 'refresh' or not exists (
                        select
                        from kl_internal.version_of(p_state.id, version.version_no - 1) as base
                        where kl_internal.changed_nothing(row(version.*), base)
                    )
                )
                order by version.version_no desc
                limit 1
            )
            union all
            select p_state.version_no
            union all
            select tag.version_no
            from kl_internal.version_tags as tag
            where tag.state_id = p_state.id
            union all
            select unnest(array[lower(pruned.versions), upper(pruned.versions)])
            from unnest(p_state.pruned_versions) as pruned (versions)
        ) as listed (version_no)
        where listed.version_no <= p_version_no
    );
end;
$$;

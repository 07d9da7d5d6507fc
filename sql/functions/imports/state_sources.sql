create or replace view kl.state_sources
with (security_barrier)
as
select source.* from kl_internal.state_sources as source;

comment on view kl.state_sources is
'One row for each imported state, with its source and when that source was last checked.

The source is the state file in the old backend, and a revision is one version of that file.
origin: the URL or the path of the source.
compared_at: when an import or kl mirror last checked the source.
is_missing: the source no longer existed at compared_at.
has_advanced: the state has changed in Kilolock since its last import.
imported_revision: the revision that the source had at compared_at, if its import has finished.
verified_revision: the same as imported_revision, but null if has_advanced is true.
is_mirrored: Terraform is assumed to still use the source. A plan or a write in Kilolock, other than
a refresh, makes it false. So does kl migrate switch, until kl mirror runs again.
mirror: the location and -prefix given to kl mirror; null if another command checked last.
has_stopped: kl mirror has not checked the source for over 25 hours, although the state is still
mirrored, and neither missing nor excluded.
written_at: when the last imported revision was written in the old backend.';

-- The rows of kl.state_sources for this database only, so that its health checks do not depend on
-- other databases.
create or replace view kl_internal.state_sources as
select
    s.id as state_id, s.name as state_name, s.origin,
    greatest(c.compared_at, i.imported_at) as compared_at,
    coalesce(c.revision is null and c.compared_at > i.imported_at, false) as is_missing,
    i.has_advanced,
    case
        when c.revision = i.revision and i.is_latest and not i.has_advanced then c.revision
    end as verified_revision,
    kl_internal.is_mirrored(s.id) as is_mirrored, c.mirror,
    case when c.revision = i.revision and i.is_latest then c.revision end as imported_revision,
    case
        when c.mirror is not null and c.revision is not null
            and kl_internal.is_overdue(c.compared_at)
            then kl_internal.awaits_mirror(s.id)
        else false
    end as has_stopped,
    i.written_at
from kl_internal.visible_states as s
join kl_internal.last_imports as i on i.state_id = s.id
left join kl_internal.source_comparisons as c on c.state_id = s.id
where s.origin is not null;

-- Whether a mirror's last comparison is too old. The limit is 25 hours rather than 24, because a
-- daily schedule may run a little late. Inlined.
create or replace function kl_internal.is_overdue(p_compared_at timestamptz)
returns boolean
language sql stable
as $$
    select p_compared_at < pg_catalog.now() - interval '25 hours';
$$;

-- A row of kl.health_checks for each mirror that no longer updates some of its states.
create or replace function kl_internal.mirror_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        'warning',
        format(
            'the mirror of %s has not updated %s%s since %s; check its schedule and its log',
            source.mirror, min(source.state_name),
            ' and ' || nullif(count(*) - 1, 0) || ' more',
            to_char(max(source.compared_at), 'YYYY-MM-DD HH24:MI')
        ),
        'kl query "select * from state_sources where has_stopped"'
    from kl_internal.state_sources as source
    where source.has_stopped
    group by source.mirror;
$$;

create or replace function kl.list_imports()
returns table (
    name              text,
    origin            text,
    verified_revision text,
    is_mirrored       boolean,
    mirror            text,
    imported_revision text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- after a first import, the statistics still expect few states
as $$
begin
    perform kl_internal.require_permission('state:read');
    return query
    select s.short_name, i.origin, i.verified_revision, i.is_mirrored, i.mirror, i.imported_revision
    from kl.state_sources as i
    join kl_internal.secured_states as s on s.state_id = i.state_id
    order by s.short_name;
end;
$$;

comment on function kl.list_imports() is
'List the imported states, so that a repeated import can skip those whose source is unchanged.

The columns are those of kl.state_sources, with the name to use in commands.
Raises: KL101, KL102.
Tags: private.';

create or replace function kl.record_comparisons(
    p_states       text[],
    p_revisions    text[],
    p_mirror       text default null,
    p_lock_tables  text[] default '{}',
    p_has_endpoint boolean default false
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_given record;
    v_place record;
begin
    perform kl_internal.require_permission('state:write');
    if cardinality(p_states) is distinct from cardinality(p_revisions) then
        raise exception using
            errcode = 'KL001', detail = '{}', message = 'give one revision for each state';
    end if;
    -- Write the rows in the order of the state names, so that two imports cannot deadlock.
    for v_given in
        select g.* from unnest(p_states, p_revisions) as g (state, revision) order by g.state
    loop
        v_place := kl_internal.find_place(v_given.state, 'state:write');
        insert into kl_internal.source_comparisons (
            state_id, revision, mirror, lock_tables, has_endpoint
        )
        select s.id, v_given.revision, p_mirror, p_lock_tables, p_has_endpoint
        from kl_internal.states as s
        where s.environment_id = v_place.environment_id and s.name = v_place.name
            and s.deleted_at is null and s.origin is not null
        on conflict (state_id) do update
        set revision = excluded.revision, compared_at = excluded.compared_at,
            mirror = excluded.mirror, lock_tables = excluded.lock_tables,
            has_endpoint = excluded.has_endpoint;
    end loop;
end;
$$;

comment on function kl.record_comparisons(text[], text[], text, text[], boolean) is
'Record that an import has just compared imported states with their sources.

All states must be in one environment.
p_revisions: the current revision of each state''s file in the old backend, or null if the file is
gone. p_mirror: the location and -prefix of kl mirror, which is expected to repeat the comparison;
null for kl migrate from. p_lock_tables, p_has_endpoint: the import''s -dynamodb-table, and whether
it had -endpoint (see kl.refresh_source).
Raises: KL001, KL002, KL101, KL102, KL206, KL310.
Tags: private, repeatable.';

-- One row for each state that has a version, with its last import, if any.
-- - is_latest: the imported revision was the source's newest, so the import has finished.
-- - has_advanced: the current version differs from the imported one.
-- - only_refreshed: the state was imported, and nothing but refreshes has written it since.
create or replace view kl_internal.last_imports as
select
    s.id as state_id, e.occurred_at as imported_at,
    (e.detail ->> 'version_no')::bigint as version_no,
    e.detail ->> 'origin' as origin,
    e.detail ->> 'revision' as revision,
    (e.detail ->> 'written_at')::timestamptz as written_at,
    coalesce((e.detail ->> 'is_latest')::boolean, false) as is_latest,
    -- Compare contents, not version numbers: a refresh adds a version even if it finds nothing.
    not kl_internal.changed_nothing(c, m)
        or (c.serial, c.lineage) is distinct from (m.serial, m.lineage) as has_advanced,
    e.id is not null and not exists (
        select
        from kl_internal.state_versions as later
        where later.state_id = s.id and later.version_no > m.version_no
            and later.source <> 'refresh'
    ) as only_refreshed
from kl_internal.states as s
join kl_internal.state_versions as c on c.state_id = s.id and c.version_no = s.version_no
left join lateral (
    select e.id, e.occurred_at, e.detail
    from kl_internal.events as e
    where e.state_id = s.id and e.kind = 'migrate'
    order by e.id desc
    limit 1
) as e on true
left join kl_internal.state_versions as m
    on m.state_id = s.id and m.version_no = (e.detail ->> 'version_no')::bigint;

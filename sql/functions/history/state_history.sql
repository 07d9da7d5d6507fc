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
    changed_outputs    bigint
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
begin
    return query
    with saves as (
        -- The versions to list, each with the previous listed version (from_no). Leave out a
        -- refresh that found nothing, unless p_every_save is true or its version is current or
        -- tagged. An omitted version counts in the column "versions" of the next listed one.
        select
            v.version_no, case when not p_every_save then v.run_id end as run_id,
            coalesce(lag(v.version_no) over (order by v.version_no), 0) as from_no
        from (
            select
                v.version_no, v.run_id,
                v.source = 'refresh' and v.version_no < v_state.version_no
                    and (v.digest, v.rest_no, v.pruned) is not distinct from (
                        lag(v.digest) over w, lag(v.rest_no) over w, lag(v.pruned) over w
                    )
                    as found_nothing
            from kl_internal.state_versions as v
            where v.state_id = v_state.id
            window w as (order by v.version_no)
        ) as v
        where p_every_save or not v.found_nothing or exists (
            select
            from kl_internal.version_tags as t
            where t.state_id = v_state.id and t.version_no = v.version_no
        )
    ),
    runs as (
        select
            min(s.from_no) as from_no, max(s.version_no) as to_no,
            sum(s.version_no - s.from_no)::bigint as versions,
            range_agg(int8range(s.from_no, s.version_no, '(]')) as saves
        from saves as s
        group by s.run_id, case when s.run_id is null then s.version_no end
        order by to_no desc
        limit p_limit
    )
    select
        v.version_no, v.id, v.serial, v.source, v.operation, v.actor, v.run_id, v.terraform_version,
        v.created_at, v.encrypted, v.object_count, d.added, d.changed, d.removed, r.versions,
        array(
            select t.tag
            from kl_internal.version_tags as t
            where t.state_id = v.state_id and r.saves @> t.version_no
            order by t.tag
        ),
        d.added + d.changed, d.changed + d.removed, r.from_no, a.*, d.outputs
    from runs as r
    join kl_internal.state_versions as v on v.state_id = v_state.id and v.version_no = r.to_no
    cross join lateral kl_internal.author_of(v) as a
    cross join lateral (select int8multirange(range_merge(r.saves)) - r.saves) as o (others)
    left join lateral (
        select
            count(*) filter (where not k.is_output and c.old_id is null),
            count(*) filter (where not k.is_output and c.old_id + c.new_id is not null),
            count(*) filter (where not k.is_output and c.new_id is null),
            count(*) filter (where k.is_output)
        from kl_internal.own_changes(v_state.id, r.from_no, r.to_no, o.others) as c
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
resource objects of this run alone; opened is added + changed, and closed is changed + removed. They
are null if a version to compare was encrypted by the client, or pruned. changed_outputs: how many
outputs the run added, changed or removed. token_name, person, git_commit, ci_run, proven,
person_id: as in kl.version_author. p_every_save: a row for each version. p_limit: the maximum
number of rows.
Raises: KL001, KL101, KL102, KL201, KL206.';

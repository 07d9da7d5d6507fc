-- The rule: a deletion needs a witness. With the wrong account or region, a provider reports every
-- object as gone. So a gone object leaves the state only if the same refresh has found another one
-- of its type, under the same provider address and in the same permanent slice.
--
-- Example: one of two queues is gone, and so is the only bucket. The queue leaves the state. The
-- bucket stays. Both are listed as drift of the kind "deleted".

-- The gone objects that have no witness in the refresh of version p_from_no. p_doubtful: gone
-- objects that no witness can confirm. p_skipped: objects without a result, which are no witnesses.
create or replace function kl_internal.unconfirmed_deletions(
    p_state_id uuid,
    p_from_no  bigint,
    p_paths    kl_internal.paths,
    p_gone     bigint[],
    p_doubtful bigint[],
    p_skipped  bigint[]
)
returns bigint[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    -- Each permanent slice has its own provider blocks.
    with slices as materialized (
        select slice.name, (kl_internal.find_slice(p_state_id, slice.name)).writes as paths
        from kl_internal.slices as slice
        where slice.state_id = p_state_id and slice.permanent
    ),
    checked as (
        select
            object.id, object.closed_no,
            bool_and(gone.id is not null) over (
                partition by block.type, coalesce(object.provider, block.provider),
                    (select min(slice.name) from slices as slice where slice.paths @> object.path)
            ) as all_gone
        from kl_internal.objects_at(p_state_id, p_from_no, p_paths) as object
        join kl_internal.blocks as block
            on block.state_id = object.state_id and block.digest = object.block
            and block.mode = 'managed'
        left join unnest(p_gone) as gone (id) on gone.id = object.id
        where p_gone <> '{}' and object.id not in (select unnest(p_skipped))
            and kl_internal.needs_witness(coalesce(object.provider, block.provider))
    )
    select coalesce(array_agg(checked.id), '{}')
    from checked
    where checked.closed_no is null
        and (checked.all_gone or checked.id in (select unnest(p_doubtful)));
$$;

-- The providers time and tls have no account, region or directory that could be wrong. They report
-- an object as gone when it has expired, and only its removal makes Terraform create the next one.
create or replace function kl_internal.needs_witness(p_provider text)
returns boolean
language sql immutable parallel safe
as $$
    select coalesce(kl_internal.common_name(p_provider), '')
        !~ 'provider\["registry\.terraform\.io/hashicorp/(time|tls)"\]';
$$;

-- List objects as deleted although they stay in the state: their drift has kind "deleted" and an
-- after_id. If a refresh finds such an object again, its earlier drift is restored. A doubtful
-- deletion does not replace drift of kind "changed": the provider may have read another account.
create or replace function kl_internal.record_unconfirmed(
    p_state_id   uuid,
    p_version_no bigint,
    p_from_no    bigint,
    p_paths      kl_internal.paths,
    p_unconfirmed bigint[],
    p_doubtful   bigint[],
    p_skipped    bigint[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    -- Objects that were listed as deleted, and that this refresh has found. There are few of them,
    -- but there may be much other drift: look them up by index, whatever the row estimates.
    with kept as materialized (
        select drift.id, drift.kind, drift.before_id, drift.after_id
        from kl_internal.drift as drift
        where drift.open_state = p_state_id and drift.kind = 'deleted'
            and drift.after_id is not null and p_paths @> drift.path
            and drift.after_id not in (select unnest(p_unconfirmed || p_skipped))
    ),
    found_again as materialized (
        select
            kept.id, kept.before_id = kept.after_id as is_same,
            case
                when kept.before_id = kept.after_id then kept.kind
                else kl_internal.drift_kind(
                    p_state_id, baseline.body, stored.body, block.type,
                    coalesce(stored.provider, block.provider)
                )
            end as kind
        from kept
        cross join lateral kl_internal.object_of(p_state_id, kept.before_id) as baseline
        cross join lateral kl_internal.object_of(p_state_id, kept.after_id) as stored
        cross join lateral kl_internal.block_of(p_state_id, stored.block) as block
        where stored.opened_no <= p_from_no
    )
    update kl_internal.drift as drift
    set kind = found_again.kind, found_no = case when found_again.is_same
        then drift.found_no else p_version_no end,
        settled_no = case when found_again.is_same then p_version_no end,
        settled_by = case when found_again.is_same then 'refresh' end,
        settled_at = case when found_again.is_same then clock_timestamp() end
    from found_again
    where drift.state_id = p_state_id and drift.id = found_again.id;

    -- The unconfirmed deletions of this refresh.
    with unconfirmed as materialized (
        select object.id, object.path, object.address, object.deposed
        from unnest(p_unconfirmed) as given (id)
        join kl_internal.objects as object on object.state_id = p_state_id and object.id = given.id
    ),
    already_drifted as (
        update kl_internal.drift as drift
        set kind = 'deleted', found_no = p_version_no, left_no = null
        from unconfirmed as gone
        where drift.open_state = p_state_id and drift.path = gone.path and drift.after_id = gone.id
            and drift.kind <> 'deleted'
            and (drift.kind <> 'changed' or gone.id not in (select unnest(p_doubtful)))
    )
    insert into kl_internal.drift (
        state_id, path, address, deposed, kind, before_id, after_id, found_no
    )
    select
        p_state_id, gone.path, gone.address, gone.deposed, 'deleted', gone.id, gone.id, p_version_no
    from unconfirmed as gone
    where not exists (
        select
        from kl_internal.drift as drift
        where drift.open_state = p_state_id and drift.path = gone.path and drift.after_id = gone.id
    );
end;
$$;

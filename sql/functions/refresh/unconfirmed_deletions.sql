-- The rule: a deletion needs a witness. With the wrong account or region, a provider reports every
-- object as gone. So a gone object leaves the state only if the same refresh has found a "witness":
-- an existing object of the same type, under the same provider address and in the same permanent
-- slice. A kubernetes_manifest has no witness: its provider reports a deletion only by silence,
-- and without a unique ID, a namesake in the wrong cluster would confirm that.
--
-- Example: one of two queues is gone, and so is the only bucket. The queue leaves the state. The
-- bucket stays. Both are listed as drift of the kind "deleted".

-- Return the IDs of the objects in p_gone that have no witness in the refresh of version p_from_no,
-- and so stay in the state. p_paths: the refreshed addresses. p_doubtful: gone objects that must
-- stay even if they have a witness. p_skipped: objects without a result, which cannot be witnesses.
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
    with slices as materialized (
        select slice.paths, slice.name from kl_internal.permanent_slices(p_state_id) as slice
    ),
    checked as (
        select
            object.id, object.closed_no,
            gone.id is not null and block.type = 'kubernetes_manifest' as is_silent,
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
        and (checked.all_gone or checked.is_silent or checked.id in (select unnest(p_doubtful)));
$$;

-- The permanent slices of a state. Each has its own provider blocks, so the same provider address
-- may mean another account or region in each. Inlined.
create or replace function kl_internal.permanent_slices(p_state_id uuid)
returns table (name text, paths kl_internal.paths)
language sql stable
as $$
    select slice.name, (kl_internal.find_slice(p_state_id, slice.name)).writes
    from kl_internal.slices as slice
    where slice.state_id = p_state_id and slice.permanent;
$$;

-- Whether a provider's gone objects need a witness. False only for time and tls, which have no
-- account, region or directory that could be wrong. They report an object as gone when it has
-- expired, and only its removal makes Terraform create the next one.
create or replace function kl_internal.needs_witness(p_provider text)
returns boolean
language sql immutable parallel safe
as $$
    select coalesce(kl_internal.common_name(p_provider), '')
        !~ 'provider\["registry\.terraform\.io/hashicorp/(time|tls)"\]';
$$;

-- The rule: an edit (kl state edit) is no evidence about the real object. It neither creates, ages
-- nor settles drift. Open drift goes with the edited object, and keeps showing what the provider
-- reported (reported_id), until a provider reads the object again.
--
-- Example: a refresh finds size small -> large, and a user edits the state back to small. The drift
-- still shows small -> large. If the next refresh finds small, that settles it.

-- Point open drift to the objects that an edit has written. A rollback of an edited object is
-- treated in the same way, so that undoing an edit does not settle its drift.
create or replace function kl_internal.carry_edited_drift(
    p_state_id   uuid,
    p_version_no bigint,
    p_source     text
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with carried as materialized (
        select earlier.id, opened.id as object_id
        from kl_internal.objects as opened
        cross join lateral (
            select drift.id
            from kl_internal.drift as drift
            where drift.open_state = p_state_id and drift.path = opened.path
                and drift.after_id is not null
                and (p_source = 'edit' or drift.reported_id is not null)
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as earlier
        where opened.state_id = p_state_id and opened.opened_no = p_version_no
    )
    update kl_internal.drift as drift
    set after_id = carried.object_id, imported_id = null,
        reported_id = coalesce(drift.reported_id, drift.after_id),
        -- An unconfirmed deletion has the same object on both sides.
        before_id = case
            when drift.before_id = drift.after_id then carried.object_id
            else drift.before_id
        end
    from carried
    where drift.state_id = p_state_id and drift.id = carried.id;
$$;

-- A refresh has found edited objects just as they are stored, so their values now count as
-- reported.
-- p_from_no: the version that the refresh read. p_confirmed: the paths that it read and found.
create or replace function kl_internal.confirm_edited_drift(
    p_state_id   uuid,
    p_version_no bigint,
    p_from_no    bigint,
    p_confirmed  kl_internal.paths
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with confirmed as materialized (
        select drift.id, kl_internal.drift_kind(
            p_state_id, baseline.body, edited.body, block.type,
            coalesce(edited.provider, block.provider)
        ) as kind
        from kl_internal.drift as drift
        cross join lateral kl_internal.object_of(p_state_id, drift.before_id) as baseline
        cross join lateral kl_internal.object_of(p_state_id, drift.after_id) as edited
        cross join lateral kl_internal.object_of(p_state_id, drift.reported_id) as reported
        cross join lateral kl_internal.block_of(p_state_id, edited.block) as block
        where drift.open_state = p_state_id and drift.reported_id is not null
            and p_confirmed @> drift.path and edited.opened_no <= p_from_no
            and edited.digest <> reported.digest  -- otherwise the edit was undone: nothing is new
    ),
    back_to_baseline as (
        update kl_internal.drift as drift
        set settled_no = p_version_no, settled_by = 'refresh', settled_at = clock_timestamp()
        from confirmed
        where drift.state_id = p_state_id and drift.id = confirmed.id
            and confirmed.kind = 'normalized'
    )
    update kl_internal.drift as drift
    set kind = confirmed.kind, reported_id = null, found_no = p_version_no, left_no = null
    from confirmed
    where drift.state_id = p_state_id and drift.id = confirmed.id
        and confirmed.kind <> 'normalized';
$$;

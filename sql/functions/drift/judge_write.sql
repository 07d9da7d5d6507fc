-- The rule: storing a value does not repair drift. Terraform saves whatever its refresh has read,
-- and an import restores the source backend's values. So a write ends an open finding only if it
--
-- - removes or replaces the object, unless the finding is its deletion;
-- - gives a field a value that is neither the drifted one, nor the one in the state that
--   Terraform read. On a mirror, Terraform read the previous import. If the finding covers several
--   drifted values in one collection (drifted_places.sql), none of them may remain;
-- - drops an added element that this state had; or
-- - creates a deleted object again.
--
-- There is one exception to the second case. If the resource block does not set the argument, and
-- no plan changes it, then Terraform has only read the new value from the cloud. That value is
-- further drift, unless the block was edited after kl recorded which arguments it sets. A write
-- cannot tell which, so the finding stays open, and the next refresh decides. A computed field that
-- reports an argument has its own rule (reporting_fields.sql).
--
-- A value from a state edit or a rollback ends no finding, because the real object has not changed.
-- The remaining findings in an apply's scopes stay open, because the apply may have used -target.
-- They are marked as older (left_no), unless the state lacks their drift: a repair then leaves the
-- state as it was. kl apply reports such a repair (finish_drift.sql). After any other apply, only
-- the next refresh can tell.
--
-- Example, on a mirror whose old backend has "small", and whose finding is small -> large:
--
--     the next import has  result
--     small                older: Terraform has not written the argument
--     large                older: Terraform has only stored it
--     medium               ended by "import"

-- Update a state's drift for a new version. kl_internal.record_predecessors must have run first.
-- p_scopes: the paths that the client's document or apply covers.
create or replace function kl_internal.settle_drift(
    p_version kl_internal.state_versions,
    p_scopes  kl_internal.paths
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_origin      constant kl_internal.reading_origin := kl_internal.new_reading_origin(
        p_state_id => p_version.state_id,
        p_version_no => p_version.version_no,
        p_is_stored => true,
        p_read_at => clock_timestamp(),
        p_judged_at => clock_timestamp()
    );
    v_has_watched constant boolean := exists (
        select from kl_internal.drift as finding where finding.watched_state = p_version.state_id
    );
begin
    if p_version.source = 'refresh' and p_scopes = '{}' then
        -- This version comes from kl.commit_refresh, which updates the findings itself.
        return;
    end if;
    perform kl_internal.follow_moves(v_origin, p_version.source, v_has_watched);
    if p_version.source = 'refresh' then
        -- A client has uploaded a state file as a refresh, so treat its objects as providers'
        -- results.
        perform kl_internal.judge_readings(
            v_origin, kl_internal.pushed_readings(p_version, p_scopes)
        );
        return;
    end if;
    -- First record the drift that the plan of kl apply found (announce_drift.sql), because it
    -- predates the apply's changes. Stop if there is neither such drift nor an earlier finding.
    if not kl_internal.judge_announced(v_origin) and not v_has_watched then
        return;
    end if;

    if p_version.source not in ('edit', 'rollback') then
        perform kl_internal.widen_findings(object.state_id, object.path, object.id)
        from kl_internal.written_with_findings(p_version) as object;
        perform kl_internal.end_findings(
            v_origin, kl_internal.rewritten_findings(p_version), p_version.source
        );
    end if;
    if p_version.operation = 'migrate' then
        perform kl_internal.age_findings(p_version, kl_internal.all_paths());
    -- Count an upload through the HTTP backend as an apply if its operation is unknown. Terraform
    -- names the operation only in its lock request, so it is unknown without a lock.
    elsif p_version.source = 'apply'
        or p_version.source = 'http_backend' and p_version.operation is null
    then
        perform kl_internal.age_findings(p_version, p_scopes);
    end if;
end;
$$;

-- For a state file that a client has uploaded as a refresh, return the pairs of objects
-- ("readings") to compare. Each object of the previous version in p_scopes is paired with the
-- uploaded object at the same address, or with null if there is none. A new object is paired with
-- itself.
create or replace function kl_internal.pushed_readings(
    p_version kl_internal.state_versions,
    p_scopes  kl_internal.paths
)
returns kl_internal.reading[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select kl_internal.new_reading(
            p_stored_id => coalesce(stored.id, live.id), p_live_id => live.id
        )
        from kl_internal.objects_at(p_version.state_id, p_version.version_no - 1, p_scopes)
            as stored
        full join kl_internal.open_objects(p_version.state_id, p_scopes) as live
            on live.path = stored.path
    );
$$;

-- The objects that a version has written, and that have findings which are open, or accepted and
-- not yet ended.
create or replace function kl_internal.written_with_findings(p_version kl_internal.state_versions)
returns table (state_id uuid, id bigint, path text, address text)
language plpgsql stable rows 2
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    return query
    select object.state_id, object.id, object.path::text, object.address::text
    from kl_internal.objects as object
    where object.state_id = p_version.state_id and object.opened_no = p_version.version_no
        and (select count(*) > 0 from kl_internal.watched_findings(object.state_id, object.path));
end;
$$;

-- The IDs of the findings that end because of the objects that a version has written.
create or replace function kl_internal.rewritten_findings(p_version kl_internal.state_versions)
returns bigint[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
as $$
begin
    return array(
        with written as materialized (
            select object.id, object.path, object.address, link.previous_id, link.relation
            from kl_internal.written_with_findings(p_version) as object
            left join lateral kl_internal.link_to(p_version.state_id, object.id) as link on true
        ),
        compared as materialized (
            select written.*, comparison.*, kl_internal.watched_values(
                p_version.state_id, written.path, comparison.shared,
                array[written.previous_id, written.id]
            ) as values
            from written
            cross join kl_internal.comparison_for(p_version.state_id, written.id, written.address)
                as comparison
        )
        select finding.id
        from compared as written
        cross join lateral kl_internal.watched_findings(p_version.state_id, written.path) as finding
        cross join lateral (
            select case when finding.argument <> '' then kl_internal.is_rewritten(
                finding, written.previous_id, written.id, p_version.source <> 'move',
                written.values, written.schema, written.shared, written.ignored
            ) end
            offset 0  -- computed once
        ) as judged (is_rewritten)
        where
            case
                when finding.argument <> '' and written.relation = 'successor'
                    then judged.is_rewritten
                when finding.argument <> '' then coalesce(
                    kl_internal.ends_reported_drift(
                        finding, written.previous_id, written.id, p_version.run_id,
                        judged.is_rewritten, written.values, written.schema
                    ),
                    judged.is_rewritten and not kl_internal.is_only_stored(
                        finding, written.id, written.values, written.schema, written.shared
                    )
                )
                -- A finding without an argument is about a whole object: a deletion or a harmless
                -- change. End it if the object is new (no relation) or replaced ("successor"). Also
                -- end it if the attributes differ, unless the write has only restored a removed
                -- object.
                when written.relation is null or written.relation = 'successor' then true
                else written.relation <> 'restored' and kl_internal.value_change(
                    kl_internal.real_attributes(p_version.state_id, written.previous_id),
                    kl_internal.real_attributes(p_version.state_id, written.id)
                ) is not null
            end
    );
end;
$$;

-- Whether a write ends the finding of a field or element.
-- p_read_id, p_written_id: the object in the state before and after the write.
-- p_is_by_terraform: false for a version whose source is "move".
-- p_values: a map from row ID to the object's normalized attributes (kl_internal.watched_values).
-- p_schema, p_shared, p_ignored: the type's schema, its arguments that other resources can manage,
-- and the pattern of the ignored attribute paths (kl_internal.comparison_for).
create or replace function kl_internal.is_rewritten(
    p_finding         kl_internal.drift,
    p_read_id         bigint,
    p_written_id      bigint,
    p_is_by_terraform boolean,
    p_values          jsonb,
    p_schema          jsonb,
    p_shared          jsonb,
    p_ignored         text
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_read    constant jsonb := kl_internal.finding_value(p_finding, p_read_id, p_values);
    v_written constant jsonb := kl_internal.finding_value(p_finding, p_written_id, p_values);
    v_drifted constant jsonb := kl_internal.finding_value(p_finding, p_finding.after_id, p_values);
    -- The kinds of difference that count. For example, a write that changes only computed or
    -- ignored values does not end a finding of the kind "changed".
    v_counts  constant text[] := array[
        'changed', p_finding.kind,
        case when kl_internal.is_computed_change(p_finding, p_values, p_schema) then 'computed' end
    ];
    v_keeps_drift boolean;
begin
    if p_finding.is_added and p_finding.element is not null then
        return kl_internal.is_empty(v_written -> p_finding.argument)
            and not kl_internal.is_empty(v_read -> p_finding.argument);
    end if;
    v_keeps_drift := (
        kl_internal.part_change(v_drifted, v_written, p_schema, p_ignored) = any (v_counts)
    ) is not true;
    -- The written value differs from the drifted one, but may be a collection in which only other
    -- values have changed. So check whether any drifted value remains. Skip this for an argument in
    -- p_shared. Also skip it for a finding in tolerated fields (is_named_once): if that finding
    -- stayed open, it would include Terraform's own change, and would no longer be tolerated.
    if not v_keeps_drift and (p_shared ? p_finding.argument) is not true
        and not kl_internal.is_named_once(p_finding)
    then
        v_keeps_drift := kl_internal.keeps_drift(
            kl_internal.intended_value(p_finding, p_values), v_drifted, v_written, p_schema,
            p_ignored
        );
    end if;
    if v_keeps_drift then
        -- End an accepted finding once Terraform stores its value, because later refreshes compare
        -- with that value. Keep the finding of a policy that no resource manages, such as a
        -- hand-made bucket policy: a refresh would report that again, even though it is stored.
        return p_finding.settled_at is not null and p_is_by_terraform and (
            kl_internal.is_plain_policy(p_finding.argument, p_shared -> p_finding.argument)
        ) is not true;
    end if;
    return (
        kl_internal.part_change(v_read, v_written, p_schema, p_ignored) = any (v_counts)
    ) is true;
end;
$$;

-- Whether the written object p_written_id only stores further drift, so that an open "changed"
-- finding of a field must stay open. All of these must hold:
-- - The resource block does not set the argument.
-- - The last plan has left the value alone, or other resources can manage the argument (p_shared).
-- - The written value still differs from the one before the drift.
create or replace function kl_internal.is_only_stored(
    p_finding    kl_internal.drift,
    p_written_id bigint,
    p_values     jsonb,
    p_schema     jsonb,
    p_shared     jsonb
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(
        p_finding.kind = 'changed' and p_finding.element is null and p_finding.settled_at is null
            and (p_finding.plan_verdict = 'left' or p_shared ? p_finding.argument)
            and kl_internal.is_unset(
                kl_internal.arguments_set_for(p_finding.state_id, p_finding.address),
                p_finding.argument, p_shared
            )
            -- Exclude a dynamic value, such as a Kubernetes manifest's "object". The block does not
            -- set it, but the provider derives it from the block.
            and (p_values -> p_written_id::text -> p_finding.argument ?& '{type,value}') is not true
            and kl_internal.value_change(
                kl_internal.intended_value(p_finding, p_values),
                kl_internal.finding_value(p_finding, p_written_id, p_values), p_schema
            ) = 'changed',
        false
    );
$$;

-- Mark the open findings in p_scopes as older: the apply of p_version has not repaired them.
create or replace function kl_internal.age_findings(
    p_version kl_internal.state_versions,
    p_scopes  kl_internal.paths
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_hides_repairs constant boolean := p_version.operation is distinct from 'migrate'
        and not kl_internal.is_by_kl_apply(p_version);
begin
    update kl_internal.drift as aged
    set left_no = p_version.version_no
    where aged.state_id = p_version.state_id and aged.id = any (array(  -- avoids a nested loop
        select left_alone.id
        from unnest(p_scopes) as scope (range)
        cross join lateral (
            select finding.id
            from kl_internal.drift as finding
            where finding.open_state = p_version.state_id and finding.left_no is null
                and finding.path >= coalesce(lower(scope.range), '')
                and finding.path < coalesce(upper(scope.range), kl_internal.after_all_paths())
                and not (v_hides_repairs and kl_internal.is_missing_from_state(finding))
            offset 0
        ) as left_alone
    ));
end;
$$;

-- Whether kl apply has written a version.
create or replace function kl_internal.is_by_kl_apply(p_version kl_internal.state_versions)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.apply_runs as run
        where run.state_id = p_version.state_id
            and run.id = kl_internal.uuid_or_null(p_version.run_id)
    );
$$;

-- Whether the state still has a finding's object as it was before the drift. That is so after an
-- unconfirmed deletion, a failed refresh, or for an unsteady object (refresh/second_reads.sql).
create or replace function kl_internal.is_missing_from_state(p_finding kl_internal.drift)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.open_object(p_finding.state_id, p_finding.path) as stored
        where stored.id = p_finding.before_id
    );
$$;

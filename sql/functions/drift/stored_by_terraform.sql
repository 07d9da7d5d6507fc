-- The rule: a plain terraform apply hides no drift by storing it. Terraform saves what it has read,
-- and keeps a drifted value if the block does not set the argument. A later refresh then finds no
-- difference. So a refresh in the root module also examines the writes since the previous one.
-- The first one examines those of the last 30 days. Nothing records which arguments a block set in
-- the past, so a longer history would mostly add the edits of arguments that it has since dropped.
--
-- If a write has changed an argument that the block set neither then nor now, the value did not
-- come from the block. The write counts as a reading of that argument, and its findings are older
-- from the start. If the provider has derived the value from something else, the plans of
-- sort_findings.sql show that, and end the finding as adopted.
--
-- The write is compared with the applied value, and not with the last stored one, which may be
-- drift itself. So a write that stores a repair opens no finding. A finding that has started from
-- such a value meanwhile, as in kl apply, gets the applied one, and ends if it was a repair.
--
-- An update can also change an unset argument as a side effect. The state cannot tell that from
-- drift, so it is a finding, too, unless kl_internal.is_side_effect knows the argument.
--
--     the block sets  an apply stores                          finding
--     size            policy: closed -> open                   policy
--     size, policy    policy: closed -> open                   none: the block was edited
--     size            size: 1 -> 2, policy: closed -> open     policy
--     size            size: 1 -> 2, etag: 7 -> 8               none: a known side effect

-- Open the findings for those writes. It must run before p_blocks is recorded, which has the
-- arguments that each block sets today.
create or replace function kl_internal.judge_stored_by_terraform(
    p_origin kl_internal.reading_origin,
    p_run    kl_internal.refresh_runs,
    p_blocks jsonb
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state_id constant uuid := p_run.state_id;
    v_paths    constant kl_internal.paths := kl_internal.configured_paths(v_state_id, p_run.slice);
    v_since_no constant bigint := kl_internal.examined_up_to(p_run);
    v_write    record;
    v_name     text;
    v_applied  bigint;
begin
    for v_write in
        select written.id, written.opened_no, written.path, link.previous_id,
            array_agg(link.previous_id) over (
                partition by written.path order by written.opened_no
            ) as earlier_ids,
            recorded.names || array(select jsonb_array_elements_text(given.names)) as set_names
        from kl_internal.state_versions as version
        cross join lateral unnest(kl_internal.opened_ids(version)) as opened (id)
        cross join lateral kl_internal.object_of(v_state_id, opened.id) as written
        cross join lateral kl_internal.link_to(v_state_id, written.id) as link
        cross join kl_internal.arguments_set_for(v_state_id, written.address) as recorded (names)
        cross join lateral (select p_blocks -> kl_internal.without_keys(written.address))
            as given (names)
        where version.state_id = v_state_id and version.version_no > v_since_no
            and version.version_no <= p_run.from_no
            and (version.source in ('apply', 'http_backend') or version.operation = 'migrate')
            and not kl_internal.is_by_kl_apply(version)
            and link.relation in ('updated', 'bookkeeping') and v_paths @> written.path
            and given.names is not null
            -- A mirror's import also takes back what refreshes have stored.
            and not exists (
                select
                from kl_internal.object_of(v_state_id, link.previous_id) as previous
                cross join lateral kl_internal.version_of(v_state_id, previous.opened_no) as earlier
                where version.operation = 'migrate' and earlier.source = 'refresh'
            )
        order by written.opened_no
    loop
        foreach v_name in array kl_internal.only_read_arguments(
            p_run, v_write.previous_id, v_write.id, v_write.set_names
        ) loop
            v_applied := coalesce(kl_internal.object_as_applied(
                v_state_id, v_write.id, v_name, v_since_no, v_write.earlier_ids, v_write.set_names
            ), v_write.previous_id);
            update kl_internal.drift as finding
            set before_id = v_applied, plan_inputs = null
            where finding.open_state = v_state_id and finding.path = v_write.path
                and finding.argument = v_name and finding.kind <> 'computed'
                and finding.found_no >= v_write.opened_no
                and kl_internal.real_attributes(v_state_id, finding.before_id) -> v_name
                    = kl_internal.real_attributes(v_state_id, v_write.id) -> v_name;
            continue when not kl_internal.is_unreported(p_run, v_write.id, v_write.path, v_name);

            perform kl_internal.judge_readings(p_origin, array[kl_internal.new_reading(
                p_stored_id => v_applied, p_live_id => v_write.id, p_arguments => array[v_name]
            )]);
            update kl_internal.drift as finding
            set left_no = v_write.opened_no, is_inherited = p_origin.is_first
            where finding.open_state = v_state_id and finding.path = v_write.path
                and finding.after_id = v_write.id and finding.argument = v_name;
        end loop;
    end loop;
end;
$$;

-- The ID of the object that has the applied value of the argument p_name, before the write of
-- p_written_id. That is the intended value of a finding that a write since p_since_no has ended, or
-- else the value before the examined writes. p_earlier_ids: the objects that those have replaced,
-- oldest first. Any update changes a reporting field, so for that, only the objects count in which
-- the arguments p_set_names are as written.
create or replace function kl_internal.object_as_applied(
    p_state_id    uuid,
    p_written_id  bigint,
    p_name        text,
    p_since_no    bigint,
    p_earlier_ids bigint[],
    p_set_names   text[]
)
returns bigint
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select candidate.id
    from kl_internal.object_of(p_state_id, p_written_id) as written
    cross join unnest(array(
        select ended.before_id
        from kl_internal.drift as ended
        where ended.state_id = p_state_id and ended.path = written.path and ended.argument = p_name
            and ended.settled_at is not null  -- as in drift_settled_idx
            and ended.settled_no > p_since_no and ended.settled_no <= written.opened_no
            and ended.kind <> 'computed' and ended.settled_by in ('apply', 'http_backend', 'import')
        order by ended.id
    ) || p_earlier_ids) with ordinality as candidate (id, no)
    cross join kl_internal.real_attributes(p_state_id, candidate.id) as old (attributes)
    cross join kl_internal.real_attributes(p_state_id, p_written_id) as new (attributes)
    where not exists (
        select
        from kl.reporting_fields as known
        cross join unnest(p_set_names) as argument
        where known.type = kl_internal.type_of(p_state_id, p_written_id)
            and known.attribute = p_name
            and kl_internal.value_change(
                jsonb_build_object(argument, old.attributes -> argument),
                jsonb_build_object(argument, new.attributes -> argument)
            ) is not null
    )
    order by candidate.no
    limit 1;
$$;

-- The last version whose write a refresh in the root module does not examine.
create or replace function kl_internal.examined_up_to(p_run kl_internal.refresh_runs)
returns bigint
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(
        (
            select earlier.from_no
            from kl_internal.refresh_runs as earlier
            where earlier.state_id = p_run.state_id and earlier.slice = p_run.slice
                and earlier.had_configuration and earlier.to_no is not null
            order by earlier.finished_at desc
            limit 1
        ),
        (
            select max(version.version_no)
            from kl_internal.state_versions as version
            where version.state_id = p_run.state_id
                and version.created_at < p_run.started_at - interval '30 days'
        ),
        0
    );
$$;

-- The arguments whose values a write has only read from the cloud. p_set_names: the arguments that
-- the object's block sets, or has set.
create or replace function kl_internal.only_read_arguments(
    p_run         kl_internal.refresh_runs,
    p_previous_id bigint,
    p_written_id  bigint,
    p_set_names   text[]
)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_state_id constant uuid := p_run.state_id;
    v_object   constant kl_internal.objects := (
        select object from kl_internal.object_of(v_state_id, p_written_id) as object
    );
    v_previous constant jsonb := kl_internal.real_attributes(v_state_id, p_previous_id);
    v_written  constant jsonb := kl_internal.real_attributes(v_state_id, p_written_id);
    v_with     constant record := kl_internal.comparison_for(
        v_state_id, p_written_id, v_object.address
    );
    v_changed  constant text[] := array(
        select member.name
        from kl_internal.member_names(v_previous, v_written) as member (name)
        where v_previous -> member.name <> v_written -> member.name and kl_internal.part_change(
            jsonb_build_object(member.name, v_previous -> member.name),
            jsonb_build_object(member.name, v_written -> member.name), v_with.schema, v_with.ignored
        ) = 'changed'
    );
    v_reports  constant text[] := array(
        select known.attribute
        from kl.reporting_fields as known
        where known.type = kl_internal.type_of(v_state_id, p_written_id)
    );
begin
    if v_changed <@ p_set_names or v_with.schema is null then
        return '{}';
    end if;
    return array(
        select name
        from unnest(v_changed) as name
        cross join kl_internal.member_schema(v_with.schema, name) as described (schema)
        where name <> all (p_set_names)
            and not (v_changed && p_set_names and kl_internal.is_side_effect(name))
            and case
                -- Any update changes a reporting field.
                when name = any (v_reports) then v_changed <@ v_reports
                -- Terraform resets an unset attribute, unless the provider may compute it.
                else described.schema @> '{"computed": true}' or described.schema ? 'block'
            end
            -- These follow the provider block, and shared arguments have their own rule.
            and name not in ('tags', 'tags_all', 'effective_labels', 'effective_annotations')
            and (v_with.shared ? name) is not true
    );
end;
$$;

-- Whether the state still has the written value of the argument p_name, without a finding.
create or replace function kl_internal.is_unreported(
    p_run        kl_internal.refresh_runs,
    p_written_id bigint,
    p_path       text,
    p_name       text
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select (
        kl_internal.real_attributes(p_run.state_id, p_written_id) -> p_name
            = kl_internal.real_attributes(
                p_run.state_id, (kl_internal.object_to_refresh(p_run, p_path)).id
            ) -> p_name
    ) is true and not exists (
        select
        from kl_internal.watched_findings(p_run.state_id, p_path) as finding
        where finding.argument = p_name and finding.kind <> 'computed'
    );
$$;

-- Whether an unset argument of this name is known to follow the arguments that an update changes.
create or replace function kl_internal.is_side_effect(p_name text)
returns boolean
language sql immutable
as $$
    select p_name in (
        -- This follows a name or a path that the provider changes in place.
        'id',
        -- These follow the content of a file, a function or a parameter.
        'etag', 'source_code_hash', 'code_sha256', 'value', 'insecure_value',
        -- This follows the latest version of a launch template.
        'default_version',
        -- These follow the size and the type of a disk.
        'iops', 'throughput', 'storage_throughput'
    );
$$;

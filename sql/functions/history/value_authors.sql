-- The author of a value is that of the last change whose diff shows that value. That change has
-- "stored" the value, which is all that a state can tell: Terraform saves what it has read, such as
-- a port that was opened by hand, in the same way as what it has set. So no row claims more.
--
-- To find that change for all values at once, the object's revisions are replayed from its
-- creation, and each comparison updates a tree of "stamps" with the shape of the attributes:
--
--   {"at": V7, "below": {"id": {"at": V1}, "rule": {"at": V7, "below": {"0": {"at": V7}, ...}}}}
--
-- "at" is the ID of the version that last changed anything in the value, or null if that is
-- unknown. Without "below", it holds for everything inside. A stamp moves with its element
-- (matched_elements.sql). The unmasked values are compared, but only the masked ones are listed.
create or replace function kl.value_authors(
    p_state   text,
    p_address text,
    p_version text default 'current'
)
returns table (
    address           text,
    deposed_key       text,
    attribute         text,
    value             jsonb,
    version_no        bigint,
    created_at        timestamptz,
    source            text,
    run_id            text,
    author            text,
    bypassed_policies text[],
    action            text,
    earlier_state     text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    select
        object.address, object.deposed, leaf.path, leaf.value, version.version_no,
        version.created_at, version.source, version.run_id,
        kl_internal.author_name(version.imported, version.identity, version.actor),
        kl_internal.bypassed_policies(version.state_id, version.version_no),
        case
            when version.source = 'refresh' or version.operation = 'OperationTypeRefresh'
                then 'found'
            when version.id is not null then 'stored'
        end,
        kl_internal.short_name_anywhere(nullif(version.state_id, object.state_id))
    from kl_internal.queried_objects(p_state, p_address, p_version) as object
    cross join lateral kl_internal.stamped_values(
        case when starts_with(object.address, 'output.') then 'value' else '' end,
        kl_internal.attributes_of(object.state_id, object.id),
        kl_internal.stamps_of(object.state_id, object.id)
    ) with ordinality as leaf (path, value, version_id, no)
    left join lateral (
        select stamped.*
        from kl_internal.state_versions as stamped
        where stamped.id = leaf.version_id
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as version on true
    order by kl_internal.natural_key(object.path) collate "C", object.path collate "C", leaf.no;
end;
$$;

comment on function kl.value_authors(text, text, text) is
'Show who stored each value of a resource: one row for each value, with secrets masked.

p_address: an instance, or a resource, module or output. p_version: as for kl.resources_at.
attribute: the path of the value, as in kl.diff_versions, such as ingress[0].from_port. The other
columns describe the version that last changed it. author, bypassed_policies: as in kl.activity.
action: stored (the author has set the value, or Terraform has only read it, as after a change by
hand), or found (a refresh has only read it). A value keeps its author when the object moves, or its
element moves within a list. earlier_state: the state of the version, if the object has moved from
there to p_state. An object that was replaced, or removed and added again, has all values from that
change. The columns are null if the value is from a pruned or encrypted version, from a state that
you cannot view, or from before the first version. They are null, too, if kl apply or kl refresh has
shown that an apply only read the value.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL202, KL203, KL206.
Tags: analysts, report.';

-- The stamps of the revision p_id.
create or replace function kl_internal.stamps_of(p_state_id uuid, p_id bigint)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_schema   constant jsonb := (
        select kl_internal.type_block(
            p_state_id, block.type, coalesce(object.provider, block.provider)
        )
        from kl_internal.object_of(p_state_id, p_id) as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
    );
    v_revision record;
    v_stamps   jsonb;
    v_previous jsonb;
    v_values   jsonb;
    v_read     jsonb;
begin
    for v_revision in
        select
            revision.id, revision.relation, version.id as version_id, version.source,
            version.follows_unknown or coalesce(base.pruned, false) as follows_gap,
            version.run_id = lead(version.run_id) over (order by revision.distance desc)
                as is_intermediate
        from kl_internal.earlier_revisions(p_state_id, p_id) as revision
        cross join lateral kl_internal.version_of(p_state_id, revision.opened_no) as version
        left join lateral kl_internal.version_of(p_state_id, revision.opened_no - 1) as base
            on revision.relation is null and revision.opened_no > 1
        order by revision.distance desc
    loop
        v_values := kl_internal.unmasked_values(p_state_id, v_revision.id);
        if v_stamps is not null and v_revision.source not in ('refresh', 'edit', 'rollback') then
            -- Terraform saves what it has read together with its own changes.
            select v_previous || jsonb_object_agg(name, v_values -> name)
            into v_read
            from kl_internal.unauthored_arguments(p_state_id, v_revision.id, v_values) as name
            where v_previous ? name and v_values ? name
            having count(*) > 0;
            if found then
                v_stamps := kl_internal.renewed_stamps(
                    v_stamps, v_previous, v_read, v_schema, null
                );
                v_previous := v_read;
            end if;
        end if;
        if v_stamps is null and v_revision.relation = 'moved' then
            v_stamps := coalesce((
                select kl_internal.stamps_of(departed.state_id, departed.id)
                from kl_internal.link_to(p_state_id, v_revision.id) as link
                cross join lateral kl_internal.departed_revision(link) as departed
            ), '{"at": null}');
        elsif v_stamps is null or v_revision.relation = 'restored' then
            -- Any other relation continues a revision that is pruned, or in an earlier import.
            v_stamps := jsonb_build_object('at', case
                when coalesce(v_revision.relation, 'successor') in ('successor', 'restored')
                    and not v_revision.follows_gap
                then v_revision.version_id
            end);
        elsif v_revision.is_intermediate then
            continue;  -- a run is one change, however often it saves
        else
            v_stamps := kl_internal.renewed_stamps(
                v_stamps, v_previous, v_values, v_schema,
                case when not v_revision.follows_gap then v_revision.version_id end
            );
        end if;
        v_previous := v_values;
    end loop;
    return v_stamps;
end;
$$;

-- The arguments that the apply which wrote the revision p_id is known to have only read: those
-- that the block leaves to other resources (drift/shared_arguments.sql), and those whose drift it
-- has stored (drift/announce_drift.sql, drift/stored_by_terraform.sql).
create or replace function kl_internal.unauthored_arguments(
    p_state_id uuid,
    p_id       bigint,
    p_values   jsonb
)
returns setof text
language plpgsql stable rows 2
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_object constant kl_internal.objects := (
        select object from kl_internal.object_of(p_state_id, p_id) as object
    );
    v_shared constant jsonb := kl_internal.shared_arguments_of(
        kl_internal.type_of(p_state_id, p_id)
    );
begin
    return query
    select argument
    from jsonb_object_keys(v_shared) as argument
    where kl_internal.is_unset(
        kl_internal.arguments_set_for(p_state_id, v_object.address), argument, v_shared
    )
    union
    select unnest(array[finding.argument, kl_internal.effective_name(p_values, finding.argument)])
    from kl_internal.drift as finding
    where finding.state_id = p_state_id and finding.path = v_object.path
        and (finding.settled_at is null or finding.settled_at is not null)  -- each has an index
        and finding.kind in ('changed', 'tolerated', 'ignored')
        and v_object.opened_no = case
            when finding.left_no <= finding.found_no then finding.left_no  -- found afterwards
            when finding.run_id is null then finding.found_no  -- found by kl apply
        end;
end;
$$;

-- The stamps of the value p_new, which version p_version_id has made of p_old with its p_stamps.
create or replace function kl_internal.renewed_stamps(
    p_stamps     jsonb,
    p_old        jsonb,
    p_new        jsonb,
    p_schema     jsonb,
    p_version_id uuid
)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_type  constant text := case
        when jsonb_typeof(p_old) = jsonb_typeof(p_new) then jsonb_typeof(p_new)
    end;
    v_below jsonb;
begin
    if p_old = p_new then
        return p_stamps;
    elsif v_type = 'object' then
        select jsonb_object_agg(field.key, kl_internal.renewed_stamps(
            kl_internal.stamp_below(p_stamps, field.key), p_old -> field.key, field.value,
            kl_internal.member_schema(p_schema, field.key), p_version_id
        ))
        into v_below
        from jsonb_each(p_new) as field;
    elsif v_type = 'array' then
        select jsonb_object_agg(element.new_no, kl_internal.renewed_stamps(
            kl_internal.stamp_below(p_stamps, element.old_no::text),
            case
                when element.is_equal then p_new -> element.new_no
                else p_old -> element.old_no
            end,
            p_new -> element.new_no, kl_internal.member_schema(p_schema, '0'), p_version_id
        ))
        into v_below
        from kl_internal.matched_elements(p_old, p_new, p_schema) as element
        where element.new_no is not null;
    end if;
    return jsonb_build_object('at', p_version_id, 'below', v_below);
end;
$$;

-- The stamps of a field or an element. It follows the path in one step, because reading "below"
-- first would copy the stamps of all siblings. Inlined.
create or replace function kl_internal.stamp_below(p_stamps jsonb, p_key text)
returns jsonb
language sql stable
as $$
    select coalesce(p_stamps #> array['below', p_key], jsonb_build_object('at', p_stamps -> 'at'));
$$;

-- The scalars and empty collections inside the masked value p_value, each with its stamp.
create or replace function kl_internal.stamped_values(p_path text, p_value jsonb, p_stamps jsonb)
returns table (path text, value jsonb, version_id uuid)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive nodes (path, value, stamps, place) as (
        select p_path, p_value, p_stamps, '{}'::bigint[]
        union all
        select
            member.path, member.value, kl_internal.stamp_below(node.stamps, member.key),
            node.place || member.no
        from nodes as node
        cross join lateral (
            select
                kl_internal.field_path(node.path, field.key), field.value, field.key,
                row_number() over (
                    order by kl_internal.natural_key(field.key) collate "C", field.key collate "C"
                )
            from jsonb_each(case jsonb_typeof(node.value) when 'object' then node.value end)
                as field
            union all
            select
                format('%s[%s]', node.path, element.no - 1), element.value, (element.no - 1)::text,
                element.no
            from jsonb_array_elements(
                case jsonb_typeof(node.value) when 'array' then node.value end
            ) with ordinality as element (value, no)
        ) as member (path, value, key, no)
    )
    select node.path, node.value, (node.stamps ->> 'at')::uuid
    from nodes as node
    where jsonb_typeof(node.value) not in ('object', 'array') or node.value in ('{}', '[]')
    order by node.place;
$$;

-- Format an object's findings of the kinds p_kinds for the views and the webhook. Returns a map
-- from each finding's ID to these fields:
--
--     changes       masked, as in kl.findings
--     name          the field, without indexes and keys of maps
--     is_hidden     whether the drift is invisible in Terraform's plans
--     plan_problem  why a finding that needs a plan has had none
--
-- p_settled_at selects the findings that ended at that time, or the open ones if it is null. A
-- deletion has no entry.
create or replace function kl_internal.shown_findings(
    p_state_id   uuid,
    p_path       text,
    p_settled_at timestamptz,
    p_kinds      text[]
)
returns jsonb
language plpgsql stable
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select jsonb_object_agg(finding.id, finding.shown)
        from (
            select array_agg(sibling)
            from kl_internal.sibling_findings(p_state_id, p_path, p_settled_at) as sibling
            where sibling.kind = any (p_kinds) and sibling.kind <> 'deleted'
            group by sibling.before_id, sibling.after_id
        ) as together (findings)
        cross join kl_internal.show_together(together.findings) as finding
    );
end;
$$;

-- Format findings that have the same before_id and after_id, so that the two objects are read only
-- once. Returns each finding's ID and its entry for kl_internal.shown_findings.
create or replace function kl_internal.show_together(p_findings kl_internal.drift[])
returns table (id bigint, shown jsonb)
language plpgsql stable rows 2
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_any    constant kl_internal.drift := p_findings[1];
    v_pair   record;
    v_schema jsonb;
    v_shared jsonb;
    v_group  record;
begin
    select
        (array_agg(content.compared) filter (where not side.is_new))[1] as old,
        (array_agg(content.compared) filter (where side.is_new))[1] as new,
        min(block.type) filter (where side.is_new) as type,
        min(coalesce(object.provider, block.provider)) filter (where side.is_new) as provider
    into v_pair
    from (values (v_any.before_id, false), (v_any.after_id, true)) as side (id, is_new)
    cross join lateral kl_internal.object_of(v_any.state_id, side.id) as object
    cross join lateral kl_internal.block_of(v_any.state_id, object.block) as block
    -- The pair is that of kl_internal.contents, but its masked half comes from the cache.
    cross join lateral (
        select jsonb_build_array(
            kl_internal.unmasked_values(v_any.state_id, side.id),
            kl_internal.attributes_of(v_any.state_id, side.id)
        )
    ) as content (compared);
    for v_group in
        select finding.argument, array_agg(finding) as findings
        from unnest(p_findings) as finding
        group by finding.argument
    loop
        if v_group.argument = '' then
            return query
            select finding.id, jsonb_build_object('changes', kl_internal.real_changes(
                kl_internal.value_changes(
                    v_any.state_id, v_pair.provider, v_pair.type, v_pair.old, v_pair.new
                )
            ))
            from unnest(v_group.findings) as finding;
            continue;
        end if;
        if v_shared is null then
            v_schema := kl_internal.drift_schema(
                kl_internal.type_block(v_any.state_id, v_pair.type, v_pair.provider), v_pair.type
            );
            v_shared := coalesce(kl_internal.shared_arguments_of(v_pair.type), '{}');
        end if;
        if v_shared ? v_group.argument then
            return query
            select *
            from kl_internal.show_shared(
                v_group.findings, v_pair.old, v_pair.new, v_schema, v_shared
            );
        else
            return query
            select *
            from kl_internal.show_fields(v_group.findings, v_pair.old, v_pair.new, v_schema);
        end if;
    end loop;
end;
$$;

-- Return the entries of kl_internal.shown_findings for the findings of one ordinary argument, which
-- no other resource can manage.
-- p_old, p_new: pairs [unmasked attributes, masked attributes].
create or replace function kl_internal.show_fields(
    p_findings kl_internal.drift[],
    p_old      jsonb,
    p_new      jsonb,
    p_schema   jsonb
)
returns table (id bigint, shown jsonb)
language plpgsql stable rows 2
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_argument constant text := (p_findings[1]).argument;
    v_fields   constant jsonb := (
        select jsonb_object_agg(concat(part.field, part.element), to_jsonb(part))
        from kl_internal.argument_fields(v_argument, p_old, p_new, p_schema) as part
    );
begin
    return query
    select finding.id, jsonb_build_object(
        'name', coalesce(part.field ->> 'name', v_argument),
        'changes', (
            select coalesce(jsonb_agg(change || case
                when finding.kind = 'tolerated' then '{"tolerated": true}'::jsonb
                else '{}'
            end), '[]')
            -- Fall back to the whole argument: a value around the field may have been masked since
            -- the finding was opened, and a masked value is not split into fields.
            from jsonb_array_elements(kl_internal.real_changes(coalesce(
                part.field -> 'changes',
                kl_internal.argument_changes(v_argument, p_old, p_new, p_schema)
            ))) as change
        ),
        'is_hidden', finding.kind in ('changed', 'tolerated') and finding.plan_verdict = 'left',
        'plan_problem', case
            when finding.kind = 'changed' and finding.plan_verdict is null
                and finding.deposed is null then 'it needs a refresh in the root module'
        end
    )
    from unnest(p_findings) as finding
    cross join lateral (select v_fields -> concat(finding.field, finding.element)) as part (field);
end;
$$;

-- Return the entries of kl_internal.shown_findings for the findings of one shared argument, whose
-- contents other resources (its owners) can manage.
-- p_old, p_new: pairs [unmasked attributes, masked attributes].
-- p_shared: the result of kl_internal.shared_arguments_of for the object's type.
create or replace function kl_internal.show_shared(
    p_findings kl_internal.drift[],
    p_old      jsonb,
    p_new      jsonb,
    p_schema   jsonb,
    p_shared   jsonb
)
returns table (id bigint, shown jsonb)
language plpgsql stable rows 2
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_any       constant kl_internal.drift := p_findings[1];
    v_entry     constant jsonb := p_shared -> v_any.argument;
    v_schema    constant jsonb := kl_internal.member_schema(p_schema, v_any.argument);
    -- Whether no plan shows the drift, because the block leaves the argument to its owners.
    v_is_hidden constant boolean := (
        v_entry ? 'key' and not v_entry ? 'has_defaults' or v_schema @> '{"computed": true}'
    ) and kl_internal.is_unset(
        kl_internal.arguments_set_for(v_any.state_id, v_any.address), v_any.argument, p_shared
    );
    v_elements  constant jsonb := case when v_entry ? 'key' then
        kl_internal.element_changes(p_findings, p_old, p_new, v_schema, v_entry)
    end;
begin
    return query
    select finding.id, jsonb_build_object(
        'name', finding.argument, 'is_hidden', v_is_hidden and finding.kind = 'changed',
        'changes', case
            when finding.element is not null then coalesce(v_elements -> finding.id::text, '[]')
            else kl_internal.real_changes(kl_internal.argument_changes(
                finding.argument, case when not finding.is_added then p_old end, p_new, p_schema
            ))
        end
    )
    from unnest(p_findings) as finding;
end;
$$;

-- The masked changes of a whole argument.
-- p_old, p_new: pairs [unmasked attributes, masked attributes].
create or replace function kl_internal.argument_changes(
    p_argument text,
    p_old      jsonb,
    p_new      jsonb,
    p_schema   jsonb
)
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.changes_below(
        p_argument, kl_internal.argument_in(p_old, 0, p_argument),
        kl_internal.argument_in(p_new, 0, p_argument),
        kl_internal.argument_in(p_old, 1, p_argument),
        kl_internal.argument_in(p_new, 1, p_argument),
        kl_internal.member_schema(p_schema, p_argument)
    );
$$;

-- A map from finding ID to the masked changes of its element in a shared collection. The element's
-- key is shown only if the masked element yields the same key, so that it reveals no secret.
-- p_old, p_new: pairs [unmasked attributes, masked attributes]. p_shared: the collection's entry in
-- the result of kl_internal.shared_arguments_of.
create or replace function kl_internal.element_changes(
    p_findings kl_internal.drift[],
    p_old      jsonb,
    p_new      jsonb,
    p_schema   jsonb,
    p_shared   jsonb
)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_argument constant text := (p_findings[1]).argument;
    -- Maps "SIDE DIGEST" to an element's key and index. SIDE is 1 for old and 2 for new, and DIGEST
    -- is the key's digest. If several elements have the same key, the last one wins.
    v_places   constant jsonb := (
        select jsonb_object_agg(
            side.no || ' ' || kl_internal.text_digest(element.key),
            jsonb_build_object('no', element.no, 'key', element.key) order by element.no
        )
        from unnest(array[p_old, p_new]) with ordinality as side (compared, no)
        cross join kl_internal.elements_of(side.compared -> 0, v_argument, p_shared) as element
    );
begin
    return (
        select jsonb_object_agg(finding.id, (
            select coalesce(jsonb_agg(change || jsonb_build_object('element', shown.key)), '[]')
            from jsonb_array_elements(kl_internal.real_changes(kl_internal.changes_below(
                format('%s[%s]', v_argument, coalesce(place.new, place.old) -> 'no'),
                p_old #> array['0', v_argument, place.old ->> 'no'],
                p_new #> array['0', v_argument, place.new ->> 'no'],
                masked.old, masked.new, kl_internal.member_schema(p_schema, '0')
            ))) as change
        ))
        from unnest(p_findings) as finding
        cross join lateral (
            select
                case when not finding.is_added then v_places -> ('1 ' || finding.element) end,
                v_places -> ('2 ' || finding.element)
        ) as place (old, new)
        cross join lateral (
            select
                kl_internal.masked_element(p_old, v_argument, place.old ->> 'no'),
                kl_internal.masked_element(p_new, v_argument, place.new ->> 'no')
        ) as masked (old, new)
        cross join lateral (
            select case
                when coalesce(place.new, place.old) ->> 'key' = any (kl_internal.element_keys(
                    coalesce(masked.new, masked.old), p_shared ->> 'key', p_new #>> '{0,id}'
                )) then coalesce(place.new, place.old) ->> 'key'
                else '(sensitive value)'
            end
        ) as shown (key)
        where coalesce(place.new, place.old) is not null
    );
end;
$$;

-- The masked element at index p_no, or "(sensitive value)" if the whole collection is masked. Null
-- if p_no is null. Inlined.
create or replace function kl_internal.masked_element(p_compared jsonb, p_argument text, p_no text)
returns jsonb
language sql immutable
as $$
    select case when p_no is not null then
        coalesce(p_compared #> array['1', p_argument, p_no], '"(sensitive value)"')
    end;
$$;

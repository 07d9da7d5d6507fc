-- The warnings about words that are hidden because they are not plain (masking/plain_value.sql).

-- Say how to show the hidden words at the attribute path p_path, which is masked in the groups
-- p_objects. Null if only secrets are masked there, because no exemption would show those.
create or replace function kl_internal.describe_exemption(
    p_path    jsonb,
    p_objects kl_internal.object_group[]
)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew. A cached plan would keep an old value of kl.local, the setting that makes
-- views skip other databases.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_types     constant text[] := array(select alike.type from unnest(p_objects) as alike);
    v_state_ids constant uuid[] := array(select alike.state_ids[1] from unnest(p_objects) as alike);
begin
    return format(
        'if its hidden words are harmless, an administrator can show them with'
            ' kl.exempt_attribute(%L, %L)',
        object.type, regexp_replace(kl_internal.dotted_path(p_path -> 'steps'), '\[\d+\]', '', 'g')
    )
    from kl_internal.secured_resources as object
    where object.type = any (v_types) and object.state_id = any (v_state_ids)
        and p_path #>> '{steps,0}' = any (object.hidden_words)
    order by object.type
    limit 1;
end;
$$;

-- The warning for a statement that compares one key of the inventory's column tags, or no row if no
-- value of that key is masked. p_path is as in name_notices.sql.
create or replace function kl_internal.describe_hidden_tag(p_path jsonb, p_environment text)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_key       constant text := p_path #>> '{steps,0}';
    v_state_ids constant uuid[] :=
        kl_internal.states_in_focus(p_environment, kl_internal.strings_of(p_path -> 'states'));
begin
    return query
    select format(
        'results may be incomplete: the tag %s is masked in objects of %s, so the statement cannot'
            ' see its value; if its hidden words are harmless, an administrator can show them with'
            ' kl.exempt_attribute(%L, %L)',
        v_key, kl_internal.first_names(array_agg(distinct alike.type collate "C")), min(alike.type),
        replace((kl_internal.tag_paths(min(alike.type)))[1], '.0.', '.')
    )
    from kl_internal.object_groups(kl_internal.strings_of(p_path -> 'types'), v_state_ids, false)
        as alike
    where alike.mode = 'managed' and strpos(
        kl_internal.object_tags(alike.type, alike.attributes) ->> v_key, '(sensitive value)'
    ) > 0
    having count(*) > 0;
end;
$$;

-- The warning for a statement that searches the whole text of the attributes, or no row if no word
-- is hidden there. p_environment, p_states and p_types select the objects. Null means all.
create or replace function kl_internal.describe_hidden_text(
    p_environment text,
    p_states      text[],
    p_types       text[]
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- as above
as $$
declare
    v_state_ids constant uuid[] := kl_internal.states_in_focus(p_environment, p_states);
begin
    return query
    select format(
        'results may be incomplete: words are hidden in %s, so the statement cannot find them; if'
            ' they are harmless, an administrator can show them with'
            ' kl.exempt_attribute(TYPE, ATTRIBUTE); see the column hidden_words of resources',
        kl_internal.describe_objects(
            count(*), array_agg(distinct object.type),
            jsonb_build_array(array_agg(distinct object.state_id))
        )
    )
    from kl_internal.secured_resources as object
    where object.hidden_words is not null and object.state_id = any (v_state_ids)
        and (p_types is null or object.type = any (p_types))
    having count(*) > 0;
end;
$$;

-- The warning for a statement that compares the values of outputs, or no row if only sensitive
-- outputs are masked. p_environment and p_states select the states. Null means all.
create or replace function kl_internal.describe_masked_outputs(p_environment text, p_states text[])
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- as above
as $$
declare
    v_state_ids constant uuid[] := kl_internal.states_in_focus(p_environment, p_states);
begin
    return query
    select format(
        'results may be incomplete: the statement cannot see the whole value of these outputs: %s;'
            ' if their hidden words are harmless, an administrator can show them with'
            ' kl.exempt_attribute(''output'', NAME)',
        kl_internal.first_names(array_agg(distinct output.name collate "C"))
    )
    from kl.outputs as output
    where output.state_id = any (v_state_ids) and not output.sensitive
        and strpos(output.value::text, '(sensitive value)') > 0
    having count(*) > 0;
end;
$$;

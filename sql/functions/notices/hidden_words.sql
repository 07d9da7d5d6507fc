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

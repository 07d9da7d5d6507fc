-- Every typed view has the standard columns state_name, address, account, region and tags. Return a
-- warning for each one that a statement may have mistaken for the resource's attribute of the same
-- name. For example, the column address is always the Terraform address, and an attribute named
-- address is in the column address_.
-- The warning appears only if the attribute has a value that the standard column does not show. So
-- the region and tags of AWS resources cause none.
-- p_reads: the names in the statement (see kl.query_notices).
create or replace function kl_internal.describe_shadowed(p_reads jsonb, p_environment text)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew. A cached plan would keep an old value of kl.local, the setting that makes
-- views skip other databases. Knowing the types also lets the planner use the index on type.
set plan_cache_mode = force_custom_plan
set enable_nestloop = on  -- the user's query may have run with nested loops off
as $$
declare
    v_read   record;
    v_states uuid[];
begin
    for v_read in
        select distinct
            view.name as view_name, view.included_types, hidden.attribute, hidden.column_name,
            kl_internal.strings_of(path -> 'states') as states
        from jsonb_array_elements(p_reads -> 'typed_paths') as path
        join kl_internal.typed_views as view on 'types.' || view.name = path #>> '{sources,0}'
        join kl_internal.shadowed_attributes as hidden
            on hidden.type = view.type and hidden.column_name = (path ->> 'column') || '_'
        -- Do not warn if the statement names both columns: its author knows the difference.
        where not p_reads -> 'typed_paths' @> jsonb_build_array(
            jsonb_build_object('column', hidden.column_name, 'sources', path -> 'sources')
        )
    loop
        v_states := kl_internal.states_in_focus(p_environment, v_read.states);
        return query
        select format(
            'in types.%1$I, %2$s is the column of inventory; the resource''s own attribute %2$s is'
                ' in the column %3$s', v_read.view_name, v_read.attribute, v_read.column_name
        )
        from kl_internal.secured_inventory as object
        where object.type = any (v_read.included_types) and object.state_id = any (v_states)
            and kl_internal.as_jsonb(object.properties -> v_read.attribute) is not null
            and case v_read.attribute
                when 'account' then object.account = object.properties ->> 'account'
                when 'region' then object.region = object.properties ->> 'region'
                when 'tags' then
                    object.tags @> (object.properties -> 'tags') or object.tags_status = 'masked'
            end is not true
        limit 1;
    end loop;
end;
$$;

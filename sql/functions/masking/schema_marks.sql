-- Return the paths of the sensitive attributes in a provider's schema block, as a JSON array in the
-- format of Terraform's sensitive_attributes. The step {} stands for any element of a collection.
create or replace function kl_internal.schema_marks(p_block jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    if not p_block @? '$.**.sensitive ? (@ == true)' then
        return '[]';
    end if;
    return (
        select jsonb_agg(distinct jsonb_build_object('type', 'get_attr', 'value', m.name) || m.path)
        from (
            select a.value ->> 'name', '[]'::jsonb
            from jsonb_array_elements(p_block -> 'attributes') as a
            where a.value @> '{"sensitive": true}'
            union all
            select
                n.name,
                case when n.nesting in ('SINGLE', 'GROUP') then '[]'::jsonb else '[{}]' end
                    || i.value
            from (
                select
                    a.value ->> 'name', a.value #>> '{nested_type,nesting}',
                    a.value -> 'nested_type'
                from jsonb_array_elements(p_block -> 'attributes') as a
                union all
                select b.value ->> 'type_name', b.value ->> 'nesting', b.value -> 'block'
                from jsonb_array_elements(p_block -> 'block_types') as b
            ) as n (name, nesting, block)
            cross join lateral jsonb_array_elements(kl_internal.schema_marks(n.block)) as i
        ) as m (name, path)
    );
end;
$$;

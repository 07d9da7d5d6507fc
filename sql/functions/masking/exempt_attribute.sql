create or replace function kl.exempt_attribute(
    p_type      text,
    p_attribute text,
    p_is_exempt boolean default true
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_type constant text := case p_type when 'output' then '' else p_type end;
    v_path constant text := kl_internal.exempt_path(
        string_to_array(regexp_replace(p_attribute, '\[\d+\]', '', 'g'), '.')
    );
begin
    perform kl_internal.require_permission('admin', p_everywhere => true);
    if (p_type ~ '^[\w-]{1,255}$' and length(v_path) between 1 and 1000) is not true
        or p_is_exempt is null
    then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'give a resource type, the path of an attribute, and true or false';
    end if;
    perform kl_internal.block_fillers();
    if p_is_exempt then
        insert into kl_internal.exempt_attributes values (v_type, v_path) on conflict do nothing;
    else
        delete from kl_internal.exempt_attributes as exempt
        where (exempt.type, exempt.attribute) = (v_type, v_path);
        -- A typo must not look as if the attribute were hidden again.
        if not found then
            raise exception using
                errcode = 'KL001', detail = '{}',
                message = format('the attribute %s of %s is not exempt', p_attribute, p_type);
        end if;
    end if;
    perform kl_internal.invalidate_types(null, array[v_type], array[v_type]);
    perform kl_internal.record_event(null, 'exempt_attribute', json_build_object(
        'type', p_type, 'attribute', v_path, 'is_exempt', p_is_exempt
    ));
end;
$$;

comment on function kl.exempt_attribute(text, text, boolean) is
'Show the words of an attribute even if they are not plain, in all states of this database.

p_type: a resource type, or "output". p_attribute: a path such as environment.variables.RELEASE, or
the name of an output. It covers all list elements, and everything below it. p_is_exempt: false
hides the words again. A value that is marked sensitive, or named like a secret, stays masked. A
script, which the views otherwise mask whole, shows only its plain words.
Needs admin for the whole installation, and is recorded in kl.events.
Raises: KL001, KL002, KL101, KL102.
Tags: public.';

-- The form in which exempt_attributes has a path. The step "value" is left out, because a state
-- wraps a dynamically typed attribute as {"type", "value"}, and a plan does not.
create or replace function kl_internal.exempt_path(p_steps text[])
returns text
language sql immutable parallel safe
as $$
    select array_to_string(p_steps[:1] || array_remove(p_steps[2:], 'value'), '.');
$$;

-- Whether the value at the keys p_steps is at or below one of the paths p_exempt.
create or replace function kl_internal.is_exempt(p_steps text[], p_exempt text[])
returns boolean
language plpgsql immutable parallel safe
as $$
begin
    return p_exempt <> '{}' and exists (
        select
        from generate_subscripts(p_steps, 1) as depth
        where kl_internal.exempt_path(p_steps[:depth]) = any (p_exempt)
    );
end;
$$;

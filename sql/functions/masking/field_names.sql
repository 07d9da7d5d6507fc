-- The name by which named_values.sql classifies a field of a JSON object. That is usually its key,
-- but it can come from a sibling, a path, or the map that has the field.

-- Return those fields of the JSON object p_object, named p_name, that may hold a secret, each with
-- the name by which to classify it. p_is_map is the result of is_map_of_secrets. Inlined.
create or replace function kl_internal.named_fields(p_object jsonb, p_name text, p_is_map boolean)
returns table (key text, name text, value jsonb)
language sql immutable parallel safe
as $$
    select
        field.key,
        case
            -- A path counts only if it names a secret, so that it never outranks another name.
            when field.key in ('value', 'Value') and p_object ? 'path'
                and kl_internal.secret_step(p_object) is not null
                then kl_internal.secret_step(p_object)
            -- A field "value" takes its name from a sibling such as "name", or else from its
            -- parent, as in {"DB_PASS": {"value": "x"}}.
            when field.key in ('value', 'Value') then coalesce(
                p_object ->> 'name', p_object ->> 'Name', p_object ->> 'key', p_object ->> 'Key',
                p_object ->> 'variable_name', p_name
            )
            when kl_internal.paired_name(p_object, field.key) is not null
                then kl_internal.paired_name(p_object, field.key)
            -- In a map of secrets, use the map's name for a key that suggests no secret itself.
            when p_is_map and jsonb_typeof(field.value) <> 'object'
                and kl_internal.secrecy(field.key, null) < kl_internal.level('probable') then p_name
            else field.key
        end,
        field.value
    from jsonb_each(p_object) as field
    where p_is_map or right(rtrim(field.key, 's'), 5) in ('value', 'Value') or (
        kl_internal.has_stem(field.key || field.value::text)
        and kl_internal.may_name_secret(field.key || ' ' || field.value::text)
    );
$$;

-- The name that a JSON object gives its field p_key, if that is one half of a pair such as
-- header_name and header_value, and if the name suggests a secret. Otherwise null. A list "values"
-- pairs with its only sibling. With more siblings, the name is the object's own, as in a Helm
-- release named external-secrets.
create or replace function kl_internal.paired_name(p_object jsonb, p_key text)
returns text
language plpgsql immutable parallel safe
as $$
declare
    v_stem constant text := left(p_key, -5);
    v_name constant text := case
        when right(p_key, 5) = 'value'
            then coalesce(p_object ->> (v_stem || 'name'), p_object ->> (v_stem || 'key'))
        when right(p_key, 5) = 'Value'
            then coalesce(p_object ->> (v_stem || 'Name'), p_object ->> (v_stem || 'Key'))
        when p_key in ('values', 'Values')
            and jsonb_array_length(jsonb_path_query_array(p_object, 'strict $.*')) = 2
            then jsonb_path_query_first(p_object - p_key, 'strict $.*') #>> '{}'
    end;
begin
    if v_name is not null and kl_internal.secrecy(v_name, null) >= kl_internal.level('secret') then
        return v_name;
    end if;
    return null;
end;
$$;

-- The step of a JSON object's field "path" that makes its field "value" a secret, or null. For a
-- key of Consul at shop/password/db, that is "password".
create or replace function kl_internal.secret_step(p_object jsonb)
returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select step.name
    from string_to_table(p_object ->> 'path', '/') as step (name)
    where jsonb_typeof(p_object -> 'path') = 'string'
        and kl_internal.secrecy(step.name, null) >= kl_internal.level('secret')
    order by kl_internal.secrecy(step.name, null) desc
    limit 1;
$$;

-- Whether a JSON object is a map of secrets, such as passwords = {ann = "x"}. Its name, p_name,
-- must suggest a secret. If that name is singular, every key must also be neutral: it suggests
-- neither a secret nor an identifier. So secret = {secretName = "db"} is not a map of secrets.
create or replace function kl_internal.is_map_of_secrets(p_object jsonb, p_name text)
returns boolean
language plpgsql immutable parallel safe
as $$
begin
    if not kl_internal.has_stem(p_name)
        or kl_internal.secrecy(p_name, null) < kl_internal.level('secret')
    then
        return false;
    end if;
    return lower(p_name) ~ kl_internal.name_ending('plural') or not exists (
        select
        from jsonb_object_keys(p_object) as field (key)
        where kl_internal.secrecy(field.key, null) <> kl_internal.level('neutral')
    );
end;
$$;

-- These functions detect an output whose type is invalid, or does not fit its value. One such
-- output keeps Terraform and OpenTofu from reading the whole state, so Kilolock refuses to store
-- it. Neither tool writes such an output, so this never discards the result of an apply.

-- Raise KL001 if Terraform could not load an uploaded output that this transaction has put in the
-- table staged_objects.
create or replace function kl_internal.require_readable_outputs()
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_output record;
begin
    select s.address, p.problem into v_output
    from kl_internal.staged_objects as s
    cross join lateral (select kl_internal.output_problem(s.body) offset 0) as p (problem)
    where s.xact = pg_current_xact_id() and starts_with(s.address, 'output.')
        and p.problem is not null
    limit 1;
    if found then
        raise exception using
            errcode = 'KL001', detail = json_build_object('address', v_output.address),
            message = format(
                '%s: %s, so Terraform could not read the state; correct the document',
                v_output.address, v_output.problem
            );
    end if;
end;
$$;

-- List the current outputs that Terraform cannot load. A write refuses such outputs, but a state
-- may already have them.
create or replace function kl_internal.unreadable_outputs(p_state_id uuid)
returns table (version_no bigint, address text, deposed_key text, problem text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select o.opened_no, o.address, null, format(
        'Terraform cannot read the state, because %s; run "kl state pull", correct the document, '
            'then run "kl state push"', p.problem
    )
    from kl_internal.open_objects(p_state_id, kl_internal.paths_below('{output}')) as o
    cross join lateral (select kl_internal.output_problem(o.body) offset 0) as p (problem)
    where p.problem is not null;
$$;

-- Return the reason why Terraform cannot load the output p_body. Returns null if the output is
-- valid, or too large to check.
create or replace function kl_internal.output_problem(p_body json)
returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_output jsonb := kl_internal.projected(p_body);
begin
    if v_output ? '(abbreviated)' then
        return null;
    end if;
    -- Convert the field names to lower case, because Terraform's JSON decoder ignores their case.
    select jsonb_object_agg(lower(f.key), f.value) into v_output
    from jsonb_each(case jsonb_typeof(v_output) when 'object' then v_output end) as f;
    return case
        when not kl_internal.is_type(v_output -> 'type') then 'its type is missing or invalid'
        when not v_output ? 'value' then 'its value is missing'
        when not kl_internal.fits_type(v_output -> 'value', v_output -> 'type')
            then 'its value does not match its type'
        when jsonb_typeof(v_output -> 'sensitive') not in ('boolean', 'null')
            then 'its field "sensitive" is not true or false'
    end;
end;
$$;

-- Whether JSON is a type constraint, such as "string" or ["list", "number"].
create or replace function kl_internal.is_type(p_type jsonb)
returns boolean
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_inner jsonb;
begin
    if jsonb_typeof(p_type) is distinct from 'array' then
        return coalesce(p_type in ('"string"', '"number"', '"bool"', '"dynamic"'), false);
    elsif jsonb_array_length(p_type) <> 2
        -- Allow a third element in an object type, which lists its optional attributes.
        and not (p_type ->> 0 = 'object' and jsonb_array_length(p_type) = 3) is true
    then
        return false;
    elsif p_type ->> 0 in ('list', 'set', 'map') then
        return kl_internal.is_type(p_type -> 1);
    elsif (p_type ->> 0 || ' ' || jsonb_typeof(p_type -> 1)
        in ('object object', 'object null', 'tuple array', 'tuple null')) is not true
    then
        return false;
    end if;
    for v_inner in select distinct t.type from jsonb_path_query(
        p_type, 'strict $[1].**{1}'
    ) as t (type) loop
        if not kl_internal.is_type(v_inner) then
            return false;
        end if;
    end loop;
    return true;
end;
$$;

-- Whether Terraform can decode p_value as p_type, which must be a valid type. Terraform converts
-- between primitive types, so the string "1" fits the type number.
create or replace function kl_internal.fits_type(p_value jsonb, p_type jsonb)
returns boolean
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_is    constant text := jsonb_typeof(p_value);
    v_kind  constant text := coalesce(p_type #>> '{0}', p_type #>> '{}');
    v_inner constant jsonb := p_type -> 1;
begin
    if v_is = 'null' or v_is = v_kind and v_is <> 'object' then
        return true;
    elsif v_kind = 'string' then
        return v_is in ('number', 'boolean');
    elsif v_kind = 'number' then
        return v_is = 'string' and p_value #>> '{}' ~* '^[-+]?(inf|[\d.]+([ep][-+]?\d+)?)$';
    elsif v_kind = 'bool' then
        return p_value in ('true', 'false', '"true"', '"false"', '"1"', '"0"');
    elsif v_kind = 'dynamic' then
        return v_is = 'object' and kl_internal.is_dynamic(p_value)
            and kl_internal.is_type(p_value -> 'type')
            and kl_internal.fits_type(p_value -> 'value', p_value -> 'type');
    elsif v_kind in ('map', 'object') then
        return v_is = 'object' and not exists (
            select
            from jsonb_each(p_value) as e
            cross join lateral (
                select case v_kind when 'map' then v_inner else v_inner -> e.key end
            ) as t (type)
            where t.type is null or not kl_internal.fits_type(e.value, t.type)
        );
    elsif v_is <> 'array' or v_kind = 'tuple' and jsonb_array_length(p_value)
        <> coalesce(jsonb_array_length(nullif(v_inner, 'null')), 0)
    then
        return false;
    end if;
    return not exists (
        select
        from jsonb_array_elements(p_value) with ordinality as e (value, no)
        where not kl_internal.fits_type(
            e.value, case v_kind when 'tuple' then v_inner -> (e.no::integer - 1) else v_inner end
        )
    );
end;
$$;

-- Parse and validate the addresses of instances, resources, modules and outputs in requests. They
-- have the syntax in which Terraform prints them.

-- Split the address of an instance, a resource or an output into its parts. index_key is JSON text.
-- mode and name are null if the string is not such an address, or if its last instance key has a \U
-- escape.
--
-- output.x is an output. A resource of the type "output" is written resource.output.x, and the
-- prefix "resource." is stripped before the address is split.
create or replace function kl_internal.parse_address(
    p_address     text,
    out module    text,
    out mode      text,
    out type      text,
    out name      text,
    out index_key text
)
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $body$
    select
        nullif(rtrim(a.parts[1], '.'), ''),
        case
            when a.parts is null then null
            when starts_with(p_address, 'output.') then 'output'
            when a.parts[2] is null then 'managed'
            else 'data'
        end,
        case when starts_with(p_address, 'output.') then '' else a.parts[3] end,
        a.parts[4],
        replace(replace(a.parts[5], '$${', '${'), '%%{', '%{')
    from regexp_match(
        -- A resource type may be called "output".
        regexp_replace(p_address, '^resource\.(?=output\.)', ''),
        '^((?:module\.[^].["*\s\\]+(?:\[(?:\d+|"(?:[^"\\]|\\.)*")\])?\.)*)'
            || '(data\.)?((?!(?:module|data)\.)[^].["*\s\\]+)\.([^].["*\s\\]+)'
            || '(?:\[(\d+|"(?:[^"\\]|\\[^U])*")\])?$'
    ) as a (parts);
$body$;

-- Whether the string is the address of a module or of a module instance. Inlined.
create or replace function kl_internal.is_module(p_address text)
returns boolean
language sql immutable parallel safe
as $$
    select p_address ~ (
        '^module\.[^].["*\s\\]+(\[(\d+|"([^"\\]|\\.)*")\])?'
            '(\.module\.[^].["*\s\\]+(\[(\d+|"([^"\\]|\\.)*")\])?)*$'
    );
$$;

-- Whether the string is the address of an instance, a resource or an output. Inlined.
create or replace function kl_internal.is_resource(p_address text)
returns boolean
language sql immutable parallel safe
as $$
    select p_address ~ (
        '^(module\.[^].["*\s\\]+(\[(\d+|"([^"\\]|\\.)*")\])?\.)*(resource\.(?=output\.))?(data\.)?'
            '(?!(module|data)\.)[^].["*\s\\]+\.[^].["*\s\\]+(\[(\d+|"([^"\\]|\\.)*")\])?$'
    );
$$;

-- Validate the addresses of a request. p_pointer: their JSON pointer, with %s for the array index.
-- p_modules: also accept module addresses.
-- Raises: KL001, with the pointer of the first invalid address; KL004 if a limit is exceeded.
create or replace function kl_internal.require_addresses(
    p_addresses text[],
    p_pointer   text,
    p_modules   boolean default true
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- The maximum number of module keys in an address. Each key doubles the work of shared_paths,
    -- which builds every combination of kept and omitted keys.
    v_keys    constant integer := 12;
    v_invalid record;
begin
    perform kl_internal.limit_addresses(cardinality(p_addresses), split_part(p_pointer, '/%s', 1));
    select a.no - 1 as no into v_invalid
    from unnest(p_addresses) with ordinality as a (address, no)
    -- The first test is cheap, and avoids the regular expression for most addresses.
    where split_part(a.address, '[', v_keys + 2) <> ''
        and regexp_count(a.address, 'module\.[^.\[]+\[') > v_keys
    limit 1;
    if found then
        raise exception using
            errcode = 'KL004',
            message = format(
                'an address has more than %s modules with instance keys; name an outer module',
                v_keys
            ),
            detail = json_build_object('limit', v_keys, 'pointer', format(p_pointer, v_invalid.no));
    end if;

    select a.address, a.no - 1 as no into v_invalid
    from unnest(p_addresses) with ordinality as a (address, no)
    where (
        kl_internal.is_resource(a.address) or p_modules and kl_internal.is_module(a.address)
    ) is not true
    order by a.no
    limit 1;
    if found then
        raise exception using
            errcode = 'KL001',
            message = format(
                'invalid address "%s"; use an address such as aws_vpc.main, aws_subnet.a[0]%s',
                v_invalid.address,
                ' or module.network' || case when p_modules then '' else '.aws_vpc.main' end
            ) || kl_internal.quoting_hint(v_invalid.address),
            detail = json_build_object(
                'address', v_invalid.address, 'pointer', format(p_pointer, v_invalid.no)
            );
    end if;
end;
$$;

-- Raises: KL004 if a list in a request is too long.
create or replace function kl_internal.limit_addresses(p_count integer, p_pointer text)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_limit constant integer := 100000;
begin
    if p_count > v_limit then
        raise exception using
            errcode = 'KL004', detail = json_build_object('limit', v_limit, 'pointer', p_pointer),
            message = format(
                '%s has %s addresses, and the limit is %s; name modules or resources instead of '
                    'their instances, or split the request', p_pointer, p_count, v_limit
            );
    end if;
end;
$$;

create or replace function kl.address_path(p_address text)
returns text
language sql immutable parallel safe security definer
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.address_path(p_address);
$$;

comment on function kl.address_path(text) is
'Convert an address to the form used in the column path of kl.resources.

Paths sort like a state document. To find a module with everything in it:
path >= address_path(MODULE) and path < address_path(MODULE) || E''\x03''.

Tags: analysts.';

-- Convert an address to a path, the form in which objects are indexed. "[" and "." become U+0001
-- and U+0002, which Terraform never prints. They sort before all other characters, so an address
-- and everything below it form one index range: a.b, then a.b[0], and only then a.b2.
--
-- "Inlined", here and in other files, means that PostgreSQL should inline the function into the
-- calling query. A SET clause would prevent that. This function is inlined too.
create or replace function kl_internal.address_path(p_address text)
returns text
language sql immutable parallel safe
as $$
    select case
        when pg_catalog.octet_length(p_address) <= 250 then
            pg_catalog.translate(p_address, '[.', E'\x01\x02')
        else kl_internal.long_path(p_address)
    end;
$$;

-- The path of a long address. PostgreSQL limits the size of an index entry, so each instance key or
-- name over 250 bytes is truncated and ends in a hash.
create or replace function kl_internal.long_path(p_address text)
returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    -- Each name and key is truncated separately, so a module's path stays a prefix of its objects'
    -- paths.
    select translate(string_agg(
        case
            when octet_length(m.found[1]) <= 250 then m.found[1]
            else left(m.found[1], 40) || '#'
                || left(encode(sha256(convert_to(m.found[1], 'UTF8')), 'hex'), 32)
                || case when starts_with(m.found[1], '"') then '"' else '' end
        end, '' order by m.no
    ), '[.', E'\x01\x02')
    from regexp_matches(
        p_address, '"(?:[^"\\]|\\.)*"|[^".\[]+|[.\[]', 'g'
    ) with ordinality as m (found, no);
$$;

-- The path of one object. A deposed object's key is appended to the path of its instance, so the
-- range of an instance includes its deposed objects. Inlined.
create or replace function kl_internal.object_path(p_address text, p_deposed text)
returns text
language sql immutable parallel safe
as $$
    select kl_internal.address_path(p_address) || coalesce(E'\x01' || p_deposed, '');
$$;

-- The configuration path of an address: its path without any instance keys. For example,
-- module.m["a"].x.y[0] gives the path of module.m.x.y.
create or replace function kl_internal.config_path(p_address text)
returns text
language sql immutable parallel safe
as $$
    select kl_internal.address_path(case
        when pg_catalog.strpos(p_address, '[') = 0 then p_address
        else pg_catalog.regexp_replace(p_address, '\[(-?\d+|"([^"\\]|\\.)*")\]', '', 'g')
    end);
$$;

-- The address of a path, for display. Names and keys that long_path has truncated stay truncated.
create or replace function kl_internal.path_address(p_path text)
returns text
language sql immutable parallel safe
as $$
    -- This is several times faster than translate.
    select pg_catalog.replace(pg_catalog.replace(p_path, E'\x01', '['), E'\x02', '.');
$$;

-- An address with each character outside ASCII as an escape, for comparisons only. Whether a recent
-- character in a key is escaped depends on the release of Terraform or Python that printed it, so
-- two addresses can name the same object.
create or replace function kl_internal.ascii_address(p_address text)
returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select case when octet_length(p_address) = length(p_address) then p_address else (
        select string_agg(case
            when ascii(letter.text) < 128 then letter.text
            when ascii(letter.text) < 65536 then '\u' || lpad(to_hex(ascii(letter.text)), 4, '0')
            else '\U' || lpad(to_hex(ascii(letter.text)), 8, '0')
        end, '' order by letter.no)
        from string_to_table(p_address, null) with ordinality as letter (text, no)
    ) end;
$$;

-- What "[" becomes in a path. Inlined, as are the next two.
create or replace function kl_internal.path_bracket()
returns text
language sql immutable parallel safe
as $$
    select E'\x01'::text;
$$;

-- What "." becomes in a path.
create or replace function kl_internal.path_dot()
returns text
language sql immutable parallel safe
as $$
    select E'\x02'::text;
$$;

-- The suffix that makes an exclusive upper bound: the range from path to path || path_end()
-- contains exactly that path and the paths below it.
create or replace function kl_internal.path_end()
returns text
language sql immutable parallel safe
as $$
    select E'\x03'::text;
$$;

-- The set of every path: the whole state. Inlined.
create or replace function kl_internal.all_paths()
returns kl_internal.paths
language sql immutable parallel safe
as $$
    select '{(,)}'::kl_internal.paths;
$$;

-- A string that sorts after every path. An index scan uses it as the upper bound of an unbounded
-- range. Inlined.
create or replace function kl_internal.after_all_paths()
returns text
language sql immutable parallel safe
as $$
    select pg_catalog.chr(1114111);  -- the last code point
$$;

-- The paths that a path covers: itself and all below it. Inlined.
create or replace function kl_internal.range_below(p_path text)
returns kl_internal.path_range
language sql immutable parallel safe
as $$
    -- Only the characters for "[" and "." sort before U+0003. The empty path gives an unbounded
    -- range, which covers the whole state.
    select kl_internal.path_range(nullif(p_path, ''), nullif(p_path, '') || E'\x03');
$$;

-- The set of paths that these addresses cover: each address and everything below it.
create or replace function kl_internal.paths_below(p_addresses text[])
returns kl_internal.paths
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(range_agg(kl_internal.range_below(p.path)), '{}')
    from (
        select kl_internal.address_path(a.address) as path
        from unnest(p_addresses) as a (address)
        offset 0  -- otherwise range_below is not inlined
    ) as p;
$$;

-- Exactly these paths, without the paths below them.
create or replace function kl_internal.exact_paths(p_paths text[])
returns kl_internal.paths
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(
        range_agg(kl_internal.path_range(given.path, given.path || kl_internal.path_bracket())),
        '{}'
    )
    from unnest(p_paths) as given (path);
$$;

-- The address of a block or an output, such as module.m.data.aws_ami.x. A root module's resource of
-- the type "output" gets the prefix "resource.", which distinguishes it from an output.
create or replace function kl_internal.block_address(
    p_module text,
    p_mode   text,
    p_type   text,
    p_name   text
)
returns text
language sql immutable parallel safe
as $$
    select coalesce(
        p_module || '.', case when p_type = 'output' and p_mode = 'managed' then 'resource.' end, ''
    )
        || case p_mode when 'data' then 'data.' when 'output' then 'output.' else '' end
        || case p_mode when 'output' then '' else p_type || '.' end || p_name;
$$;

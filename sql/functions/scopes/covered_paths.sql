-- The rule: an address covers itself and everything below it. Without an instance key, it covers
-- all instances. The covered paths (core/address_path.sql) form a multirange, so two addresses
-- overlap if their multiranges intersect.
--
--     address       covers                         does not cover
--     x.y           x.y, x.y[0], x.y["new"]        x.y2
--     module.m      module.m["a"].x.y              module.m2.x.y
--     module.m.x.y  module.m["a"].x.y, if stored   module.m["a"].x.z
--
-- The last example is not one range, because other resources sort between the x.y of one module
-- instance and the next. So covered_paths adds a range for each stored module instance.
--
-- For module instances that do not exist yet, see shared_paths. It makes a client that creates
-- module.m["new"].x.y conflict with a write reservation of module.m.x.y, but not with a read
-- reservation.

-- The paths that the addresses cover, including those in each stored instance of their modules.
create or replace function kl_internal.covered_paths(p_state_id uuid, p_addresses text[])
returns kl_internal.paths
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(range_agg(covered.range), '{}')
    from kl_internal.covered_ranges(p_state_id, p_addresses) as covered;
$$;

-- The ranges of covered_paths, one in each row, with the address that covers it.
create or replace function kl_internal.covered_ranges(p_state_id uuid, p_addresses text[])
returns table (address text, range kl_internal.path_range)
language sql stable rows 10
set search_path = pg_catalog, pg_temp
as $$
    select given.address, kl_internal.range_below(given.path)
    from (
        select given.address, kl_internal.address_path(given.address) as path
        from unnest(p_addresses) as given (address)
        offset 0  -- computes the path first, so that PostgreSQL can inline range_below
    ) as given
    union all
    -- Add a range for each stored module instance: module.m.x.y also gives module.m["a"].x.y.
    select given.address, kl_internal.range_below(instance.path)
    from (
        -- Take the addresses that are inside a module and have no key, except at the very end:
        -- module.m.x.y and module.m.x.y[0], but not module.m["a"].x.y.
        select block.config_address, array_agg(given.address) as addresses
        from unnest(p_addresses) as given (address)
        cross join lateral (
            select kl_internal.path_address(kl_internal.config_path(given.address))
        ) as block (config_address)
        where given.address ~ '^module\.[^.\[]+\.[^\[]+(\[(\d+|"([^"\\]|\\.)*")\])?$'
        group by block.config_address
    ) as block
    cross join lateral unnest(
        kl_internal.instance_paths(p_state_id, array[block.config_address])
            - kl_internal.paths_below(array[block.config_address])
    ) as stored (range)
    cross join lateral unnest(block.addresses) as given (address)
    cross join lateral (
        select lower(stored.range) || kl_internal.address_path(
            substr(given.address, length(block.config_address) + 1)
        )
        offset 0
    ) as instance (path);
$$;

-- The extra paths that a holder of these addresses reserves for reading: each address with one or
-- more of its module keys omitted. Like intention locks, they make a reservation inside one module
-- instance conflict with a write reservation across all instances.
--
-- Example: a writer of module.m["new"].x.y also reserves module.m.x.y for reading. It therefore
-- conflicts with a writer of that whole block, even if the module instance is not stored yet. It
-- does not conflict with a writer of module.m["old"].x.y, because both only read module.m.x.y.
--
-- The lower bound of each range ends in path_bracket() or path_dot(). That is how held_scopes
-- distinguishes it from the range of a requested address.
create or replace function kl_internal.shared_paths(p_addresses text[])
returns kl_internal.paths
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    -- Split module.m["a"].x.y into its module prefix and the remainder, x.y. Skip an address whose
    -- modules have no key to omit.
    with keyed as materialized (
        select prefix.parts[1] as module, substr(given.address, length(prefix.parts[1]) + 1) as rest
        from unnest(p_addresses) as given (address)
        cross join lateral regexp_match(
            given.address, '^((?:module\.[^.\[]+(?:\[(?:\d+|"(?:[^"\\]|\\.)*")\])?(?:\.|$))+)'
        ) as prefix (parts)
        where strpos(prefix.parts[1], '[') > 0
    )
    select coalesce(range_agg(kl_internal.path_range(
        shared.path || case
            -- If the shortened address is a module without a key, such as module.m, start the range
            -- after its keyed instances. Other clients may then still write module.m["b"].
            when keyed.rest = '' and right(shorter.form, 1) <> ']' then kl_internal.path_dot()
            else kl_internal.path_bracket()
        end,
        shared.path || kl_internal.path_end()
    )), '{}')
    from (select distinct keyed.module from keyed) as instance
    cross join lateral kl_internal.address_forms(instance.module) as shorter (form)
    join keyed on keyed.module = instance.module
    cross join lateral kl_internal.address_path(shorter.form || keyed.rest) as shared (path)
    where shorter.form <> instance.module;
$$;

-- A module address with every combination of its keys kept or omitted. module.a[0].module.b[1] has
-- four forms, from itself to module.a.module.b.
create or replace function kl_internal.address_forms(p_module text)
returns setof text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    with recursive forms (form, rest) as (
        select '', p_module
        union all
        -- Consume the next module call. parts: 1 all of it, 2 module.NAME, 3 the key, 4 the dot.
        select
            forms.form || call.parts[2] || choice.key || call.parts[4],
            substr(forms.rest, length(call.parts[1]) + 1)
        from forms
        cross join lateral regexp_match(
            forms.rest, '^((module\.[^.\[]+)(\[(?:\d+|"(?:[^"\\]|\\.)*")\])?(\.|$))'
        ) as call (parts)
        cross join lateral (select coalesce(call.parts[3], '') union select '') as choice (key)
        where forms.rest <> ''
    )
    select forms.form from forms where forms.rest = '';
$$;

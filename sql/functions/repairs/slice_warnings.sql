-- The warnings that a repair (a state mv, an undo or a rollback) returns about permanent slices, as
-- opposed to the temporary slices of plans. An "arrival" is an object that the repair moves or
-- restores, and its "owner" is the slice that it belongs to. slices/membership.sql has the rules.

-- Return warnings for the arrivals that change their slice, or whose previous slice is unknown.
-- Call this after claim_for_arrivals has assigned their blocks to slices.
create or replace function kl_internal.warn_of_new_owners(
    p_state    kl_internal.states,
    p_arrivals kl_internal.arrival[]
)
returns text[]
language sql stable strict
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select format(
            '%s, whose configuration must declare them: %s%s',
            case
                when arrival.last_slice is null then format(
                    'these join the slice %s of %s', owner.slice, kl_internal.short_name(p_state)
                )
                else format(
                    'these pass from the slice %s to the slice %s', arrival.last_slice, owner.slice
                )
            end,
            string_agg(distinct arrival.address, ', '),
            case when arrival.last_slice is null and owner.slice = 'rest'
                then '; to give them to another slice, use: kl slice add'
            end
        )
        from unnest(p_arrivals) as arrival
        join kl_internal.slice_owners(p_state.id) as owner
            on owner.paths @> kl_internal.config_path(arrival.address)
        where owner.slice is distinct from arrival.last_slice
        group by arrival.last_slice, owner.slice
        order by arrival.last_slice, owner.slice
    );
$$;

-- A state mv that names no slice usually gives its objects to the slice that covers the
-- destination. Warn of the objects that keep their slice instead, because they return to a former
-- address. p_grown: all address ranges of the slices to which claim_for_arrivals has added blocks.
create or replace function kl_internal.warn_of_kept_owners(
    p_arrivals kl_internal.arrival[],
    p_grown    kl_internal.paths
)
returns text[]
language sql stable strict
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select format(
            'these return to a former address, and so stay in the slice %s: %s',
            arrival.last_slice, string_agg(distinct arrival.address, ', ')
        )
        from unnest(p_arrivals) as arrival
        where arrival.wanted_slice = arrival.last_slice
            and p_grown @> kl_internal.config_path(arrival.address)
        group by arrival.last_slice
        order by arrival.last_slice
    );
$$;

-- Warn of the objects that a repair changes outside p_slice (the slice that the command was run
-- for), and of those that leave their slice for another state. p_preview: the repair's JSON result,
-- which lists them in the field "objects".
create or replace function kl_internal.warn_of_owners(
    p_state_id uuid,
    p_slice    text,
    p_preview  jsonb
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with owned as (
        select owner.slice, kl_internal.name_some(array_agg(listed.address)) as addresses
        from jsonb_to_recordset(p_preview -> 'objects') as listed (address text, action text)
        join kl_internal.slice_owners(p_state_id) as owner
            on owner.paths @> kl_internal.config_path(listed.address)
        where listed.action is distinct from 'no-op'
        group by owner.slice
    )
    select array(
        select format(
            'these belong to the slice %s, not to %s: %s', owned.slice, p_slice, owned.addresses
        )
        from owned
        where p_slice <> '' and owned.slice <> p_slice
        union all
        select format('these leave the slice %s: %s', owned.slice, owned.addresses)
        from owned
        where p_preview ? 'to_state'
        order by 1
    );
$$;

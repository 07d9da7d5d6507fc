-- The state prefix of a grant ends at a boundary of the name: "shop" covers the state "shop" and
-- the states below "shop/", but not "shopping". Such a grant is stored with "is_bounded". A stored
-- grant without that field covers every name that starts with its text.
--
-- One test serves both kinds: whether kl_internal.ended_name(NAME) starts with a prefix of the
-- caller. For that, a bounded "shop" gives the caller two prefixes: "shop/", and "shop" with the
-- end mark. A test of the bare name would only miss the state "shop", and never cover too much.

-- A state's name with the end mark, a control character that no name contains. Inlined.
create or replace function kl_internal.ended_name(p_name text)
returns text
language sql immutable parallel safe
as $$
    select p_name || E'\x03';
$$;

-- The prefixes that a stored grant gives to its caller. A null prefix is no limit. Inlined.
create or replace function kl_internal.granted_prefixes(p_state_prefix text, p_is_bounded boolean)
returns text[]
language sql immutable parallel safe
as $$
    select case
        when p_is_bounded then array[kl_internal.ended_name(p_state_prefix), p_state_prefix || '/']
        else array[p_state_prefix]
    end;
$$;

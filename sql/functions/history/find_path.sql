-- The query functions that take p_address resolve it here.

-- Convert an address to a path, the form in which objects are indexed (core/address_path.sql).
-- Raises: KL203 if no stored version of the state has an object at or below the address.
create or replace function kl_internal.find_path(p_state kl_internal.states, p_address text)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_address text := regexp_replace(p_address, '^resource\.(?!output\.)', '');
    v_path    text := kl_internal.address_path(v_address);
    v_equal   text[];
begin
    if exists (select from kl_internal.history_below(p_state.id, v_path)) then
        return v_path;
    end if;
    -- Compare again after Unicode normalization, and accept a unique match. The state may spell an
    -- instance key differently, such as an accented letter as two code points instead of one.
    if v_address ~ '[^\x01-\x7f]' then
        v_equal := array(
            select distinct kl_internal.address_path(o.address)
            from kl_internal.blocks as b
            join kl_internal.objects as o on o.state_id = b.state_id and o.block = b.digest
            where b.state_id = p_state.id and b.config_path = kl_internal.config_path(v_address)
                and normalize(o.address, nfc) = normalize(v_address, nfc)
        );
        if cardinality(v_equal) = 1 then
            return v_equal[1];
        end if;
    end if;
    raise exception using
        errcode = 'KL203',
        message = format('state "%s" never had %s', p_state.name, left(p_address, 400))
            || kl_internal.quoting_hint(p_address),
        detail = json_build_object('state', p_state.name, 'address', left(p_address, 4000));
end;
$$;

-- Return a hint to append to an error message if p_address has a string key without quotes, or else
-- ''. This happens when a shell turns a["eu"] into a[eu].
create or replace function kl_internal.quoting_hint(p_address text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select case when length(p_address) <= 400 and p_address ~ '^[^"]*\[\d*[^]"0-9][^]"]*\]' then
        '; a string key needs quotes: ' || kl_internal.shell_word(
            regexp_replace(p_address, '\[''?(\d*[^]"''0-9][^]"'']*)''?\]', '["\1"]', 'g')
        )
    else '' end;
$$;

-- Return the current and past rows of all objects at or below p_path. Inlined.
create or replace function kl_internal.history_below(p_state_id uuid, p_path text)
returns setof kl_internal.objects
language sql stable
as $$
    select o.*
    from kl_internal.objects as o
    where o.state_id = p_state_id and o.closed_no is null
        and o.path >= p_path and o.path < p_path || E'\x03'
    union all
    select o.*
    from kl_internal.objects as o
    where o.state_id = p_state_id and o.closed_no is not null and o.opened_no > 0
        and o.path >= p_path and o.path < p_path || E'\x03';
$$;

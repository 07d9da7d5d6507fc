-- Providers store an unset string as "", so "is null" would miss it and a cast would fail. This
-- function returns the masked attributes without the fields that are null or "", at any depth. In a
-- list, "" becomes null, so the other elements keep their indexes.
--
-- Example: {"key": "", "rule": [{"to": null}], "zones": ["", "b"]}
-- becomes  {"rule": [{}], "zones": [null, "b"]}.
--
-- Replacing text is many times faster than recursion, and matches only empty values: jsonb prints a
-- space or a bracket before each value, and escapes each quote inside a string. An empty key does
-- not match, because it sorts first and therefore follows a brace. Inlined.
create or replace function kl_internal.properties_of(p_attributes jsonb)
returns jsonb
language sql immutable parallel safe
as $$
    select pg_catalog.jsonb_strip_nulls(pg_catalog.replace(
        pg_catalog.replace(p_attributes::text collate "C", ' ""', ' null'), '[""', '[null'
    )::jsonb);
$$;

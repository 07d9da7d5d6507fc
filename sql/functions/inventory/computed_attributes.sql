-- Kilolock's built-in catalog of provider schemas lists the attributes that only a provider can
-- set. The history uses it to tell their changes from edits, even if no refresh has cached a schema
-- (record_bookkeeping.sql). Drift detection always has the plugin's own schema instead.

-- Return the field "block" of a resource type's schema (its attributes and nested blocks), reduced
-- to the attributes that only the provider can set. Null if the catalog has no entry for the type.
create or replace function kl_internal.computed_block(p_type text, p_provider text)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        select known.block
        from kl_internal.computed_attributes as known
        where known.type = p_type and known.source = any (kl_internal.catalog_sources(p_provider))
        limit 1
    );
end;
$$;

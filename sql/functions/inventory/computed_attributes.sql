-- The catalog knows which attributes only a provider can set, so that a history needs no refresh to
-- tell them from edits (record_bookkeeping.sql). Drift always has the plugin's own schema.

-- The block of a resource type's schema with only those attributes, or null.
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

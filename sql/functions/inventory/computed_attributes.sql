-- The catalog knows which attributes only a provider can set, so that a history needs no refresh to
-- tell them from edits (record_bookkeeping.sql). Drift always has the plugin's own schema.

-- p_types: [{source, type, block}]. Only the installer calls this.
create or replace function kl_internal.replace_computed_attributes(p_types json)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    delete from kl_internal.computed_attributes;
    insert into kl_internal.computed_attributes (type, source, block)
    select given.type, given.source, given.block
    from json_to_recordset(p_types) as given (type text, source text, block jsonb);
$$;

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

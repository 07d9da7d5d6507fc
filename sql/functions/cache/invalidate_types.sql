-- A provider's schema, or an exempt attribute, changes how the objects of some types are masked.
-- Only these objects are queued (fill_cache.sql). No stale row survives a race, because the caller
-- holds one of two locks:
-- - For one state, its row lock. So no object appears meanwhile, and all are visible here. A
--   concurrent filler may cache one with the old masks, but cannot remove our uncommitted batch.
-- - For all states, the lock of block_fillers. Writers go on, and we miss their new objects. But a
--   writer queues those itself, and nobody can cache them before we commit.

-- Wait for the transactions that are filling a cache, and keep out others until the commit.
create or replace function kl_internal.block_fillers()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    -- With an older snapshot, the caller would miss what was written while it waited.
    perform kl_internal.require_read_committed();
    lock table kl_internal.resource_schemas in share row exclusive mode;
end;
$$;

-- Queue what depends on the schemas of the types p_types, in one state, or in all if p_state_id is
-- null. That is their history, and each current object whose masks can change: all objects of
-- p_remasked_types, and those with hidden strings, which a schema may reveal (unknown_strings.sql).
create or replace function kl_internal.invalidate_types(
    p_state_id       uuid,
    p_types          text[],
    p_remasked_types text[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- p_state_id and p_types may select one block, or all
as $$
begin
    perform kl_internal.invalidate_objects(object.state_id, array_agg(object.id))
    from kl_internal.blocks as block
    join kl_internal.objects as object
        on object.state_id = block.state_id and object.block = block.digest
    where block.type = any (p_types) and (p_state_id is null or block.state_id = p_state_id)
        and object.closed_no is null
        and (
            block.type = any (p_remasked_types)
            -- An object that is stale already may have hidden strings, so it is queued again.
            or not exists (
                select
                from kl_internal.fresh_cache as cached
                where cached.state_id = object.state_id and cached.id = object.id
                    and cached.hidden_cause is null
                offset 0  -- forces an index lookup, instead of hashing the whole cache
            )
        )
    group by object.state_id;

    perform kl_internal.invalidate_history(block.state_id, array_agg(block.config_path))
    from kl_internal.blocks as block
    where block.type = any (p_types) and (p_state_id is null or block.state_id = p_state_id)
    group by block.state_id;
end;
$$;

-- Whether p_marks has a path that no stored schema marks yet for all objects of this type, in one
-- state, or in all if p_state_id is null. In the statement that stores a schema, this function
-- does not see that schema.
create or replace function kl_internal.has_new_marks(p_state_id uuid, p_type text, p_marks jsonb)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_marks <> '[]' and exists (
        select jsonb_array_elements(p_marks)
        except
        select jsonb_array_elements(known.marks)
        from (
            select shape.marks
            from kl_internal.type_shapes as shape
            where shape.type = p_type and shape.mode = 'managed'
            union all
            select shared.marks
            from kl_internal.resource_schemas as shared
            where shared.type = p_type
            union all
            select own.marks
            from kl_internal.state_schemas as own
            where own.state_id = p_state_id and own.type = p_type
        ) as known
    );
$$;

-- Constructors for the composite types that the steps of scope_rows.sql pass to each other, so that
-- callers can name each field. migrations/0051_steps.sql explains the fields. The functions have no
-- SET clause, so PostgreSQL inlines them.

-- One address in a request to kl.expand_scope. p_role: write, read, undeployed (not applied yet) or
-- removed (no longer in the configuration). p_path: the address in its indexed form. p_config_path:
-- the same without instance keys.
create or replace function kl_internal.new_scope_item(
    p_role        text,
    p_address     text,
    p_path        text,
    p_config_path text,
    p_is_module   boolean
)
returns kl_internal.scope_item
language sql immutable parallel safe
as $$
    select (p_role, p_address, p_path, p_config_path, p_is_module)::kl_internal.scope_item;
$$;

-- A block of the client's configuration that a requested address selects.
-- p_by_module: the requested address is a module that contains the block.
create or replace function kl_internal.new_selected_block(
    p_config_path text,
    p_by_module   boolean,
    p_module      text
)
returns kl_internal.selected_block
language sql immutable parallel safe
as $$
    select (p_config_path, p_by_module, p_module)::kl_internal.selected_block;
$$;

-- A stored object that the requested address p_item selects.
-- p_reserve: the address that the client should reserve for the object.
create or replace function kl_internal.new_selected_object(
    p_role         text,
    p_item         text,
    p_id           bigint,
    p_path         text,
    p_address      text,
    p_deposed      text,
    p_dependencies uuid,
    p_config_path  text,
    p_mode         text,
    p_module       text,
    p_is_written   boolean,
    p_is_removed   boolean,
    p_reserve      text
)
returns kl_internal.selected_object
language sql immutable parallel safe
as $$
    select (
        p_role, p_item, p_id, p_path, p_address, p_deposed, p_dependencies, p_config_path, p_mode,
        p_module, p_is_written, p_is_removed, p_reserve
    )::kl_internal.selected_object;
$$;

-- A stored object that the selected objects or blocks depend on.
-- p_listed: the state records the dependency. False if it comes from the client's configuration.
-- p_instances: how many instances of the block are in the scope because it is unknown which of them
-- the dependent reads.
create or replace function kl_internal.new_needed_object(
    p_config_path  text,
    p_listed       boolean,
    p_id           bigint,
    p_path         text,
    p_address      text,
    p_dependencies uuid,
    p_mode         text,
    p_reserve      text,
    p_instances    bigint
)
returns kl_internal.needed_object
language sql immutable parallel safe
as $$
    select (
        p_config_path, p_listed, p_id, p_path, p_address, p_dependencies, p_mode, p_reserve,
        p_instances
    )::kl_internal.needed_object;
$$;

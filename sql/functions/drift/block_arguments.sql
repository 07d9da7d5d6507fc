-- A state does not show whether a security group's rule is written in the group's block or was
-- added by hand. So kl reads, in the root module, which arguments each resource block sets, and
-- sends them as p_blocks: {"aws_security_group.web": ["name", "egress"], ...}. If a block has no
-- record, all its arguments count as set.

-- Record which arguments each block sets.
-- p_is_complete: p_blocks has all blocks of the state, so delete the records of any other block.
create or replace function kl_internal.record_block_arguments(
    p_state_id    uuid,
    p_blocks      jsonb,
    p_is_complete boolean
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with given as materialized (
        select distinct on (1)
            kl_internal.address_path(block.key) as config_path,
            array(select jsonb_array_elements_text(block.value) order by 1) as names
        from jsonb_each(p_blocks) as block
    ),
    outdated as (
        delete from kl_internal.block_arguments as known
        where p_is_complete and known.state_id = p_state_id
            and known.config_path not in (select given.config_path from given)
    )
    insert into kl_internal.block_arguments as known (state_id, config_path, names)
    select p_state_id, given.config_path, given.names
    from given
    where (given.config_path, given.names) not in (
        select same.config_path, same.names
        from kl_internal.block_arguments as same
        where same.state_id = p_state_id
    )
    on conflict (state_id, config_path) do update set names = excluded.names;
$$;

-- The arguments that the block of an address sets, or null if they are unknown.
create or replace function kl_internal.arguments_set_for(p_state_id uuid, p_address text)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    return (
        select known.names
        from kl_internal.block_arguments as known
        where known.state_id = p_state_id and known.config_path = kl_internal.config_path(p_address)
    );
end;
$$;

-- Whether a block is known to leave p_argument unset. p_names: the arguments that the block sets,
-- or null if unknown. p_shared: the result of kl_internal.shared_arguments_of, whose option set_by
-- names another argument that also sets this one, as a bucket's acl sets its grant. Inlined.
create or replace function kl_internal.is_unset(p_names text[], p_argument text, p_shared jsonb)
returns boolean
language sql immutable
as $$
    select coalesce(not p_names && array[p_argument, p_shared -> p_argument ->> 'set_by'], false);
$$;

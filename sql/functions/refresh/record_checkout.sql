-- The configuration that a refresh sees (its "checkout") may not be applied yet, so it is recorded
-- apart, in the tables checkouts and checkout_reads. The views prefer what an apply or an empty
-- plan has recorded. Beside them, only a refresh without a lock file reads the record, to choose a
-- provider's version (required_providers.sql). So a checkout never:
-- - removes the record that a state reads another with terraform_remote_state;
-- - unmasks a value;
-- - removes a state from a blast radius (what a change may affect).
create or replace function kl.record_checkout(
    p_state     text,
    p_modules   jsonb,
    p_providers jsonb,
    p_outputs   jsonb,
    p_slice     text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.lock_state_row(p_state, false, 'finish', p_slice)).id;
begin
    perform kl_internal.require_own_run(v_state_id);
    perform kl_internal.require_release();
    perform kl_internal.find_slice(v_state_id, p_slice);
    if (jsonb_typeof(p_modules), jsonb_typeof(p_providers), jsonb_typeof(p_outputs))
        is distinct from ('object', 'object', 'object')
    then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'modules, providers and outputs must be objects';
    end if;

    insert into kl_internal.checkouts (state_id, slice, modules, providers)
    values (v_state_id, case p_slice when 'rest' then '' else p_slice end, p_modules, p_providers)
    on conflict (state_id, slice) do update
    set modules = excluded.modules, providers = excluded.providers,
        recorded_at = excluded.recorded_at;

    -- Add the output names to those already recorded, because the deployed configuration may still
    -- read an output that the checkout no longer reads. Null means all outputs, so the result is
    -- null if either side is.
    insert into kl_internal.checkout_reads as earlier (state_id, config_address, outputs)
    select v_state_id, block.key, case
        when block.value <> 'null' then array(select jsonb_array_elements_text(block.value))
    end
    from jsonb_each(p_outputs) as block
    on conflict (state_id, config_address) do update
    set outputs = case when earlier.outputs is not null and excluded.outputs is not null
        then array(select distinct unnest(earlier.outputs || excluded.outputs) order by 1)
    end;
end;
$$;

comment on function kl.record_checkout(text, jsonb, jsonb, jsonb, text) is
'Record the module calls, provider versions and read outputs that a refresh saw in a root module.

p_modules, p_providers: as for kl.record_inventory, whose record takes precedence. p_outputs:
maps the address of each terraform_remote_state block to the names of the outputs that are read from
it, or to null for all outputs.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206, KL309.
Tags: private, repeatable.';

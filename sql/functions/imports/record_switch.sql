-- An imported state is mirrored while Terraform still uses its source. It moves in with the first
-- sign that Terraform uses Kilolock instead. A refresh is no such sign.

create or replace function kl.record_switch(p_state text)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.record_event(
        (kl_internal.find_state(p_state, 'state:write')).id, 'switch', '{}'
    );
end;
$$;

comment on function kl.record_switch(text) is
'Record that kl migrate switch has pointed a root module at an imported state.

The state then no longer counts as mirrored, unless a newer version is imported.
Raises: KL001, KL101, KL102, KL201, KL206.';

-- Only signs since the last import count: a trial of the switch may never have been merged.
create or replace function kl_internal.is_mirrored(p_state_id uuid)
returns boolean
language plpgsql stable security definer  -- views call it for their readers
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
begin
    return exists (
        select
        from kl_internal.last_imports as latest
        where latest.state_id = p_state_id and latest.only_refreshed and not exists (
            select
            from kl_internal.events as event
            where event.state_id = p_state_id and event.id > latest.event_id
                and event.kind in ('lock', 'switch')
        )
    );
end;
$$;

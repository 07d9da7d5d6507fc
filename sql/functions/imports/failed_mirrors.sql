-- If a mirror fails several times in a row, only the first failure is announced to the webhook.
-- Refreshes follow the same rule (failed_refreshes.sql). The announcement is recorded in the
-- source_comparisons row of each mirrored state, so a mirror that has no states announces every
-- failure.

create or replace function kl.is_mirror_failure_announced(p_mirror text)
returns boolean
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:read');
    return exists (
        select
        from kl_internal.source_comparisons as comparison
        join kl_internal.states as state on state.id = comparison.state_id
        where comparison.mirror = p_mirror and comparison.is_failure_announced
            and kl_internal.may('state:read', state.environment_id, state.name)
    );
end;
$$;

comment on function kl.is_mirror_failure_announced(text) is
'Return whether a failure of a mirror was announced since its last successful run.

p_mirror: as in kl.state_sources.
Raises: KL101, KL102.
Tags: private.';

create or replace function kl.mark_mirror_failure(p_mirror text, p_is_announced boolean)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:write');
    update kl_internal.source_comparisons as comparison
    set is_failure_announced = p_is_announced
    from kl_internal.states as state
    where state.id = comparison.state_id and comparison.mirror = p_mirror
        and comparison.is_failure_announced <> p_is_announced
        and kl_internal.may('state:write', state.environment_id, state.name);
end;
$$;

comment on function kl.mark_mirror_failure(text, boolean) is
'Record that a webhook was told of a mirror''s failure, or with false that the failure has ended.

p_mirror: as in kl.state_sources.
Raises: KL101, KL102.
Tags: private, repeatable.';

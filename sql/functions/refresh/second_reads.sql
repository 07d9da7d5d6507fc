-- The rule: a refresh stores a drifted value only if a second read, from that value, agrees. Some
-- providers report a difference from the stored value instead of the live one. Storing such a
-- result would hide the drift from the next plan.
--
-- Example: a role should have SELECT on all tables, and one table also grants it DELETE. The
-- provider of postgresql_grant returns the privileges of any table that differs from the state.
--
--     the state has    the provider returns   a plan
--     SELECT           SELECT, DELETE         revokes DELETE
--     SELECT, DELETE   SELECT                 has no changes
--
-- Without that agreement, the object is "unsteady". It keeps its stored value, and its findings
-- refer to an object of no version (drift/unstored_objects.sql).

-- The objects in p_unsteady that the refresh would replace (p_closed) by a result with drift.
create or replace function kl_internal.objects_to_keep(
    p_state_id uuid,
    p_unsteady bigint[],
    p_closed   bigint[]
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_unsteady = '{}' then
        return '{}';
    end if;
    return array(
        select stored.id
        from (select unnest(p_unsteady) intersect select unnest(p_closed)) as given (id)
        cross join lateral kl_internal.object_of(p_state_id, given.id) as stored
        cross join kl_internal.comparison_for(p_state_id, stored.id, stored.address) as comparison
        join kl_internal.staged_objects as staged
            on staged.xact = pg_current_xact_id()
            and kl_internal.object_path(staged.address, staged.deposed) = stored.path
        where kl_internal.value_change(
            kl_internal.projected(stored.body) -> 'attributes',
            kl_internal.projected(staged.body) -> 'attributes', comparison.schema
        ) = 'changed'
    );
end;
$$;

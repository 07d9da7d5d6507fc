-- The rule: an apply checks the mandatory policies again under its lock, if any state or policy has
-- changed since its first check.
--
-- For example, Ann and Bob each plan a queue with the name "jobs", and both plans pass. Bob's apply
-- waits for a lock, and hers ends meanwhile. His second check sees her queue, and stops his apply.
--
-- The basis of a check is a digest of all that it can read. kl reads it before the first check, and
-- again when it has the lock (locks/pass_lock.sql). A time would not do: a write can begin before a
-- check, and commit after it. Every write to any state counts, because a policy can query all
-- environments. One further check is enough however busy the server is, since it begins under the
-- lock, and so sees every apply that ended before.

create or replace function kl.policy_basis(p_state text, p_slice text default '')
returns text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.find_place(p_state, 'state:read', p_slice);
    if exists (select from kl_internal.environments as placed where placed.database is not null)
        or kl_internal.is_sent_here()
    then
        -- The writes in other databases are unknown, so the basis never stays the same.
        return gen_random_uuid();
    end if;
    return coalesce(bit_xor(hashtextextended(part.text, 0)), 0)
    from (
        select concat_ws(' ', state.id, state.environment_id, state.name, state.version_no)
        from kl_internal.states as state
        where state.deleted_at is null and state.version_no > 0
        union all
        select concat_ws(' ', policy.environment_id, policy.is_advisory, policy.statement)
            || policy.name
        from kl_internal.policies as policy
    ) as part (text);
end;
$$;

comment on function kl.policy_basis(text, text) is
'Return a value that changes with every write to a state, and with every edit of a policy.

If it has changed since a check of the policies, that check may be outdated. With several databases,
it differs in each call.
Raises: KL001, KL101, KL102, KL206.
Tags: private.';

-- The rule: the reason why a run did not complete is shown to a reader who may view all states, or
-- if it is known to concern only the run's own state.
--
-- kl writes the reason with what its own token and checkout know. So the run of shop/app can say
-- "payments/network failed", or name the state that also manages an object. Searching the text for
-- names would miss a root module that has no state yet, and any address or ID.

-- Return a run's error_summary as the caller may see it.
create or replace function kl_internal.shown_reason(p_reason text, p_status text)
returns text
language plpgsql stable
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
as $$
declare
    v_own_reasons constant text := '^(?:' || array_to_string(array[
        '(?:\S+ (?:exited with status -?\d+|was interrupted)|the (?:plan|apply) failed)'
            || '(?: at .*|: the state was locked, or the lock was refused)?',
        'the plan has not passed the polic(?:y|ies) .*',
        'the plan was (?:interrupted|not approved)',
        'the resources were applied, but kl could not write .*',
        'the state is locked; try again.*',
        '[a-z ]+, so nothing was applied(?:; (?:apply|plan) again)?',
        'stopped by -fail-fast'
    ], '|') || ')$';
begin
    -- A run with the status failed has its own error. A refusal of kl has another status.
    if p_reason is null or p_status = 'failed' or p_reason ~ v_own_reasons
        -- The main database asks through postgres_fdw, and applies this rule to its own caller.
        or kl_internal.is_sent_here() and not starts_with(current_setting('kl.caller'), '{')
        or kl_internal.views_all_states()
    then
        return p_reason;
    end if;
    return 'the reason is hidden, because it may name states that you cannot view';
end;
$$;

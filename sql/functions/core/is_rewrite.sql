-- Whether a version of this source and operation gives new rows to objects with equal contents,
-- because a run has replaced them (history/planned_actions.sql). Inlined.
create or replace function kl_internal.is_rewrite(p_source text, p_operation text)
returns boolean
language sql immutable parallel safe
as $$
    select (p_source = 'apply' and p_operation = 'replace') is true;
$$;

-- Inlined. This function has no SET clause, so that PostgreSQL can inline it into the calling
-- query.
create or replace function kl.unqualified_name(p_name text)
returns text
language sql immutable parallel safe
as $$
    select pg_catalog.regexp_replace(p_name, '^ws_[^/]+/env_[^/]+/', '');
$$;

comment on function kl.unqualified_name(text) is
'Remove the prefix ws_.../env_.../ from the name of a state, as in the column state_name.

The state need not exist.

Tags: analysts.';

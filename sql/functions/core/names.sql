-- The names of states and environments, as commands take them.

-- The name shown to users, which omits the default environment.
create or replace function kl_internal.short_name(p_state kl_internal.states)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case when e.is_default then p_state.name else kl_internal.full_name(p_state.id) end
    from kl_internal.environments as e
    where e.id = p_state.environment_id;
$$;

-- The state's fully qualified name, ws_.../env_.../NAME.
create or replace function kl_internal.full_name(p_state_id uuid)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select workspace.public_id || '/' || environment.public_id || '/' || state.name
    from kl_internal.states as state
    join kl_internal.environments as environment on environment.id = state.environment_id
    join kl_internal.workspaces as workspace on workspace.id = environment.workspace_id
    where state.id = p_state_id;
$$;

-- Each environment with its name, WORKSPACE/ENVIRONMENT. state_prefix is the text that precedes the
-- name of one of its states in a command. It is empty for the default environment.
create or replace view kl_internal.named_environments as
select
    e.id, e.public_id, e.is_default, e.database, w.name || '/' || e.name as name,
    case when e.is_default then '' else w.public_id || '/' || e.public_id || '/' end as state_prefix
from kl_internal.environments as e
join kl_internal.workspaces as w on w.id = e.workspace_id;

-- Each of these searches may find nothing, and would then read a state's whole history.

-- Whether a refresh has run in the root module: see kl_internal.is_first_reading.
create index refresh_runs_configured_idx on kl_internal.refresh_runs (state_id, slice)
    where had_configuration;

-- Whether anyone but an import has locked a state: see kl_internal.was_planned.
create index events_planned_idx on kl_internal.events (state_id)
    where kind = 'lock' and detail #>> '{lock,ID}' is distinct from 'kl-migrate-has-not-finished';

-- The changes of one state by one author. The expression is that of kl_internal.authored_saves.
create index state_versions_activity_state_author_idx on kl_internal.state_versions (
    state_id,
    left(case
        when imported then actor
        when identity ? 'username' then identity ->> 'username'
        when starts_with(actor, 'token:') then coalesce(identity ->> 'token_name', actor)
        else actor
    end, 200),
    created_at, version_no
) where source <> 'refresh' or is_changing_refresh;

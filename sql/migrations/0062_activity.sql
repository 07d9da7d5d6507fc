-- See functions/history/list_activity.sql.

-- The position of a change in kl.activity.
create type kl_internal.change_key as (created_at timestamptz, state_id uuid, version_no bigint);

-- The arguments of kl.list_activity that are the same for every state and every page.
create type kl_internal.activity_search as (
    author   text,
    since    timestamptz,
    as_of    timestamptz,
    max_rows integer
);

-- The changes by time: of all states, of one state, and of one author. None of these indexes grows
-- with a refresh that found nothing.
create index state_versions_activity_idx on kl_internal.state_versions (
    created_at, state_id, version_no
) where source <> 'refresh' or is_changing_refresh;

create index state_versions_activity_state_idx on kl_internal.state_versions (
    state_id, created_at, version_no
) where source <> 'refresh' or is_changing_refresh;

-- A client chooses its actor. An entry that is too long for the index would fail the write.
create index state_versions_activity_author_idx on kl_internal.state_versions (
    left(case
        when imported then actor
        when identity ? 'username' then identity ->> 'username'
        when starts_with(actor, 'token:') then coalesce(identity ->> 'token_name', actor)
        else actor
    end, 200),
    created_at, state_id, version_no
) where source <> 'refresh' or is_changing_refresh;

-- Only the collation "C" keeps the names with a common prefix together.
create index states_prefix_idx on kl_internal.states (environment_id, name collate "C");

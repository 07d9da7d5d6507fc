-- Whether the caller may view every state of every environment. Only then can free text, which
-- somebody with other permissions has written or computed, tell the caller nothing forbidden.
create or replace function kl_internal.views_all_states()
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from unnest(kl_internal.caller_grants()) as given
        where kl_internal.includes(given.permissions, 'state:view')
            and given.environment_ids is null and given.slice is null
            and coalesce(given.state_prefix, '') = ''
    );
$$;

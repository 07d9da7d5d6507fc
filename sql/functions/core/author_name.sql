-- The one name under which a version's author is shown: the person, or the name of the token if no
-- person is known. The arguments are columns of kl_internal.state_versions. The expression must
-- stay the same as in the two indexes state_versions_activity_*author_idx. Inlined.
create or replace function kl_internal.author_name(
    p_imported boolean,
    p_identity jsonb,
    p_actor    text
)
returns text
language sql immutable parallel safe
as $$
    select case
        when p_imported then p_actor
        when p_identity ? 'username' then p_identity ->> 'username'
        when pg_catalog.starts_with(p_actor, 'token:')
            then coalesce(p_identity ->> 'token_name', p_actor)
        else p_actor
    end;
$$;

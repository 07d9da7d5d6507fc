create or replace function kl.describe_caller()
returns table (
    person           text,
    token_name       text,
    views_all_states boolean,
    may_view         boolean,
    may_query        boolean
)
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select
        kl_internal.shown_person(caller.identity), caller.identity ->> 'token_name',
        kl_internal.views_all_states(),
        exists (
            select
            from unnest(kl_internal.caller_grants()) as given
            where kl_internal.includes(given.permissions, 'state:view') and given.slice is null
        ),
        kl_internal.may_query(kl_internal.caller_grants())
    from kl_internal.caller() as caller;
$$;

comment on function kl.describe_caller() is
'Show who is calling, and whether some states may be hidden from the caller.

person: the name that the identity provider gave, as in kl.version_author; null for a token from kld
token create. person and token_name are both null without a token of the database. may_view:
whether the caller may view any whole state. may_query: whether the server runs its SQL queries.
Raises: KL101.
Tags: analysts.';

-- The name in a token's identity that kl.version_author shows as person, or null. Inlined.
create or replace function kl_internal.shown_person(p_identity jsonb)
returns text
language sql immutable parallel safe
as $$
    select coalesce(p_identity ->> 'username', p_identity ->> 'person');
$$;

-- A "person" is the name that an identity provider has verified for a sign-in. The token of a CI
-- job has a verified name too, but that only says who started the job, so the token belongs to no
-- person.

-- The person in a token's or a version's identity, or null for a job. Some stored identities lack
-- is_job, so ci_run and repository also indicate a job. Inlined.
create or replace function kl_internal.person_of(p_identity jsonb)
returns text
language sql immutable parallel safe
as $$
    select case
        when not p_identity ?| '{is_job,ci_run,repository}' then p_identity ->> 'person'
    end;
$$;

-- Whether an identity is a CI job rather than a person. Both of these must hold:
-- - The OpenID Connect rule has no scopes, so it is not for browser sign-in. That alone is not
--   enough, because a person can still exchange an ID token through such a rule.
-- - The claims name who started a job (actor, user_login), or lack a person's name.
create or replace function kl_internal.is_job(p_rule kl_internal.rules, p_claims jsonb)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select p_rule.scopes is null and (
        p_claims ?| '{actor,user_login}' or not p_claims ?| '{email,upn,preferred_username}'
    );
$$;

-- Whether the client reports that it uses the default actor: outside CI, the name of the operating
-- system's user. False if the user chose a name, or if the client is too old to report it. Inlined.
create or replace function kl_internal.has_default_actor()
returns boolean
language sql stable
as $$
    select coalesce(current_setting('kl.default_actor', true), '') = 'on';
$$;

-- The credential that tells two users apart, even if both have one system user, as root in
-- containers: a person, or a stored token. A job has none, as each gets a new token. Inlined.
create or replace function kl_internal.credential_of(p_principal text, p_identity jsonb)
returns text
language sql immutable parallel safe
as $$
    select case
        when p_identity - 'token_name' = '{}' then p_principal
        else 'person:' || kl_internal.person_of(p_identity)
    end;
$$;

-- Return the caller's credential. Null unless the caller uses the default actor, because an
-- explicitly chosen actor takes precedence.
create or replace function kl_internal.acting_credential()
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.credential_of(caller.principal, caller.identity)
    from kl_internal.caller() as caller
    where kl_internal.has_default_actor();
$$;

-- The credential of an earlier run, or null unless that run used the default actor. Inlined.
create or replace function kl_internal.acting_credential_of(p_run kl_internal.apply_runs)
returns text
language sql immutable parallel safe
as $$
    select case
        when p_run.has_default_actor then coalesce('person:' || p_run.person, p_run.principal)
    end;
$$;

-- Whether two commands are one actor's. Two persons are compared by their names alone. A token may
-- be shared by a team, so it can only tell apart two actors of the same name. Inlined.
create or replace function kl_internal.is_same_actor(
    p_credential       text,
    p_other_credential text,
    p_has_same_name    boolean
)
returns boolean
language sql immutable parallel safe
as $$
    select case
        when p_credential <> p_other_credential then false
        when p_credential = p_other_credential and starts_with(p_credential, 'person:') then true
        else p_has_same_name
    end;
$$;

-- How a message names the author of a run. A verified name that is not an email address is an
-- opaque ID, as with Entra ID. It would not tell a colleague whom to ask, so the actor is shown
-- with it. Inlined.
create or replace function kl_internal.author_of_run(p_run kl_internal.apply_runs)
returns text
language sql stable
as $$
    select case
        when p_run.has_default_actor is not true then p_run.actor
        when p_run.person is null
            then p_run.actor || coalesce(' (token ' || kl_internal.token_of_run(p_run) || ')', '')
        when p_run.person like '%@%' then p_run.person
        else p_run.actor || ' (ID ' || p_run.person || ')'
    end;
$$;

-- Return the name of a run's token. An environment's own database has no tokens, so there the name
-- is known only once the run has saved.
create or replace function kl_internal.token_of_run(p_run kl_internal.apply_runs)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select token.name
    from kl_internal.tokens as token
    where token.id = kl_internal.uuid_or_null(substr(p_run.principal, length('token:') + 1))
    union all
    select version.identity ->> 'token_name'
    from kl_internal.state_versions as version
    where version.state_id = p_run.state_id and version.run_id = p_run.id::text
    limit 1;
$$;

-- A person is the proven name of a sign-in. The token of a CI job has a proven name too, but that
-- only says who started the job, so it belongs to no person.

-- The person of a token's or a version's identity, or null. Releases before 0.14 did not record
-- is_job. Inlined.
create or replace function kl_internal.person_of(p_identity jsonb)
returns text
language sql immutable parallel safe
as $$
    select case
        when not p_identity ?| '{is_job,ci_run,repository}' then p_identity ->> 'person'
    end;
$$;

-- A person may also exchange an ID token without a browser, so a rule for jobs does not decide.
create or replace function kl_internal.is_job(p_rule kl_internal.rules, p_claims jsonb)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select p_rule.scopes is null and (
        p_claims ?| '{actor,user_login}' or not p_claims ?| '{email,upn,preferred_username}'
    );
$$;

-- Whether the client has said that its actor is only the system user, outside CI. An older client
-- does not say whether its actor was chosen. Inlined.
create or replace function kl_internal.has_default_actor()
returns boolean
language sql stable
as $$
    select coalesce(current_setting('kl.default_actor', true), '') = 'on';
$$;

-- The caller's person if it outranks the caller's actor, and otherwise null.
create or replace function kl_internal.acting_person()
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.person_of(caller.identity)
    from kl_internal.caller() as caller
    where kl_internal.has_default_actor();
$$;

-- The same for an earlier run. Inlined.
create or replace function kl_internal.acting_person_of(p_run kl_internal.apply_runs)
returns text
language sql immutable parallel safe
as $$
    select case when p_run.has_default_actor then p_run.person end;
$$;

-- How a message names the author of a run. A proven name that is no address is an opaque ID, as
-- with Entra ID, which alone would not tell a colleague whom to ask. Inlined.
create or replace function kl_internal.author_of_run(p_run kl_internal.apply_runs)
returns text
language sql immutable parallel safe
as $$
    select case
        when kl_internal.acting_person_of(p_run) is null then p_run.actor
        when p_run.person like '%@%' then p_run.person
        else p_run.actor || ' (ID ' || p_run.person || ')'
    end;
$$;

-- Who was signed in for a run. See functions/access/people.sql.
alter table kl_internal.apply_runs
    -- The name that an identity provider has proven. Null for a CI job's token, or a stored one.
    add column person text,
    -- The client is no CI job and was given no actor, so the person outranks the actor.
    add column has_default_actor boolean not null default false;

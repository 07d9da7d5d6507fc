-- Constructors for the composite types of this directory, so that callers can name each field.
-- They have no SET clause, so PostgreSQL inlines them.

-- A reading: what a provider returned for the object p_stored_id.
-- p_live_id: null if the object is gone.
-- p_arguments: only these attributes are known to come from the provider. Null means all.
-- p_is_kept: the object is gone, but stays in the state, because the deletion is unconfirmed.
-- p_is_doubtful: the provider may have searched the wrong account or region.
create or replace function kl_internal.new_reading(
    p_stored_id   bigint,
    p_live_id     bigint,
    p_arguments   text[] default null,
    p_is_kept     boolean default false,
    p_is_doubtful boolean default false
)
returns kl_internal.reading
language sql immutable parallel safe
as $$
    select (p_stored_id, p_live_id, p_arguments, p_is_kept, p_is_doubtful)::kl_internal.reading;
$$;

-- The refresh or write that a batch of readings comes from. Only a refresh has a p_run_id.
-- p_is_stored: the version p_version_no stores the live objects.
-- p_is_first: see kl_internal.is_first_reading.
create or replace function kl_internal.new_reading_origin(
    p_state_id   uuid,
    p_version_no bigint,
    p_is_stored  boolean,
    p_read_at    timestamptz,
    p_judged_at  timestamptz,
    p_run_id     uuid default null,
    p_is_first   boolean default false
)
returns kl_internal.reading_origin
language sql immutable parallel safe
as $$
    select (
        p_state_id, p_version_no, p_is_stored, p_run_id, p_is_first, p_read_at, p_judged_at
    )::kl_internal.reading_origin;
$$;

-- An object's stored and live values, with what is needed to compare them.
create or replace function kl_internal.new_compared_object(
    p_state_id      uuid,
    p_stored_id     bigint,
    p_live_id       bigint,
    p_stored        jsonb,
    p_live          jsonb,
    p_schema        jsonb,
    p_ignored       text,
    p_path          text default null,
    p_shared        jsonb default null,
    p_set_arguments text[] default null,
    p_last_read_at  timestamptz default null
)
returns kl_internal.compared_object
language sql immutable parallel safe
as $$
    select (
        p_state_id, p_path, p_stored_id, p_live_id, p_stored, p_live, p_schema, p_shared, p_ignored,
        p_set_arguments, p_last_read_at
    )::kl_internal.compared_object;
$$;

-- Who manages a shared argument of an object.
-- p_is_unset: the object's own block does not set the argument.
-- p_is_owned: another resource manages the whole argument.
-- p_owned: the digests of the elements that other resources manage.
-- p_was_owned, p_once_owned: the same, but including the owners that were removed or changed since
-- the object was last read.
create or replace function kl_internal.new_ownership(
    p_is_unset   boolean,
    p_is_owned   boolean,
    p_owned      uuid[],
    p_was_owned  boolean,
    p_once_owned uuid[]
)
returns kl_internal.ownership
language sql immutable parallel safe
as $$
    select (p_is_unset, p_is_owned, p_owned, p_was_owned, p_once_owned)::kl_internal.ownership;
$$;

-- Constructors for the composite types of this directory, so that callers can name each field.
-- They have no SET clause, so PostgreSQL inlines them.

-- Build a reading, which pairs the stored object p_stored_id with what its provider returned.
-- p_live_id: the object that the provider returned, or null if it is gone.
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
-- p_read_at: when the providers began to read.
-- p_judged_at: the time to record on the findings that these readings open or end.
-- p_is_first: no refresh has checked this state for drift before (kl_internal.is_first_reading).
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

-- An object's attributes in the state (p_stored) and from its provider (p_live), both normalized by
-- kl_internal.judged_values, with what is needed to compare them.
-- p_schema, p_shared, p_ignored: see kl_internal.comparison_for.
-- p_set_arguments: the arguments that the object's block sets, or null if they are unknown.
-- p_last_read_at: when the previous refresh began.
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

-- Who manages an object's shared argument. That is an argument, such as a route table's routes,
-- whose contents other resources (its owners) can manage.
-- p_is_unset: the object's own block does not set the argument.
-- p_is_owned: another resource manages the whole argument.
-- p_owned: the digests of the elements that other resources manage.
-- p_was_owned, p_once_owned: like p_is_owned and p_owned, but including the owners that were
-- removed or changed since the object was last read.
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

-- The rows from which kl.request_turns computes the turns of a plan.

-- A resource type that a plan changes, or whose provisioners its apply runs.
create type kl_internal.changed_type as (
    -- Null in a row that only says that provisioners run.
    provider        text,
    type            text,
    -- Whether the settings independent_types and take_turns match the type.
    is_independent  boolean,
    is_added        boolean,
    is_provisioned  boolean
);

-- An attribute that a plan does not know yet.
create type kl_internal.unknown_attribute as (
    provider    text,
    -- The plan creates or replaces the attribute's object.
    is_created  boolean,
    attribute   text
);

-- The value of an argument of a changed object, before or after the change.
create type kl_internal.planned_name as (
    provider  text,
    type      text,
    argument  text,
    -- Null if it is unset or unknown.
    value     text,
    -- For an unknown value, the unknown attributes that it reads. Otherwise null.
    origins   kl_internal.unknown_attribute[]
);

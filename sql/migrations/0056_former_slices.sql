-- former_slice: the permanent slice that had the object when it was closed. Null: it is open, the
-- state had no slices, or a release before 0.14 closed it. See functions/slices/membership.sql.
alter table kl_internal.objects add column former_slice text;

-- An object that a repair moves or restores. See functions/slices/membership.sql.
create type kl_internal.arrival as (
    -- Its address after the repair.
    address       text,
    -- The slice that has it, or last had it. Null: unknown.
    last_slice    text,
    -- The slice that should have it. Null: the address decides.
    wanted_slice  text,
    -- The block or module in which no other slice may have an object, as a configuration path.
    container     text
);

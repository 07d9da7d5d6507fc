-- A resource instance in any state.
create type kl_internal.state_address as (
    state_id  uuid,
    address   text
);

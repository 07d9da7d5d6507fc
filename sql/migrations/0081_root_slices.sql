alter table kl_internal.slices
    -- For a temporary slice, the permanent slice in the address of the root module that has made
    -- the plan. It is '' for the whole state. See functions/slices/whole_address.sql.
    add column root_slice text not null default '';

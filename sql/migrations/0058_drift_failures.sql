alter table kl_internal.states
    -- The last version that was stored although the update of its drift failed. Null: there is
    -- none, or the whole state was refreshed since.
    add column drift_failed_no bigint;

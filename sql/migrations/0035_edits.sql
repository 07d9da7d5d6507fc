-- kl state edit writes versions of a new source. All stored rows passed the narrower check.
alter table kl_internal.state_versions
    drop constraint state_versions_source_check,
    add constraint state_versions_source_check check (
        source in (
            'http_backend', 'import', 'apply', 'refresh', 'remove', 'move', 'rollback', 'edit'
        )
    ) not valid;

-- The object as the provider last reported it, if after_id has been edited since. Otherwise null.
alter table kl_internal.drift add column reported_id bigint;

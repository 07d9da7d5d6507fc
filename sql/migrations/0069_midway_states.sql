-- The first versions of the states that had earlier ones in another backend. The condition is that
-- of kl_internal.begins_midway.
create index state_versions_midway_idx on kl_internal.state_versions (created_at)
    where version_no = 1 and source <> 'apply' and not encrypted
        and (serial > 1 or coalesce(operation, '') ^@ any ('{"migration ", state-push}'));

-- Apply the rule of masking/upstream_secrets.sql to the history that was stored without it. No
-- mark is removed. Returns whether it found objects with incomplete marks.
create or replace function kl_internal.review_stored_secrets()
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   record;
    v_flagged boolean := false;
    v_ids     bigint[];
begin
    for v_state in select state.id, state.version_no from kl_internal.states as state loop
        v_flagged := kl_internal.flag_unmarked(v_state.id, 1, v_state.version_no) or v_flagged;
        v_ids := array(
            select object.id from kl_internal.objects as object where object.state_id = v_state.id
        );
        perform kl_internal.find_upstreams(v_state.id, v_ids);
        perform kl_internal.learn_secrets(v_state.id, v_ids);
    end loop;
    -- Delete a row without an output name if another row has the same string with an output
    -- name, unless that would turn a secret into a non-secret.
    delete from kl_internal.output_secrets as unnamed
    using kl_internal.output_secrets as named
    where (named.state_id, named.value) = (unnamed.state_id, btrim(unnamed.value, E' \t\r\n'))
        and named.is_secret >= unnamed.is_secret and unnamed.output = '' and named.output <> '';
    perform kl_internal.mark_secrets(state.id) from kl_internal.states as state;
    return v_flagged;
end;
$$;

-- Set the flag untraced (masking/untraced_secrets.sql) in the history that was stored without it,
-- by replaying the versions. They do not record which paths each client could write, so a flag is
-- cleared only by the upload or import of a whole state that has no slices.
create or replace function kl_internal.flag_stored_untraced()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_old_states constant uuid[] := array(
        select distinct version.state_id
        from kl_internal.state_versions as version
        where kl_internal.omits_copies(version.terraform_version) is not false
    );
    v_version kl_internal.state_versions;
begin
    for v_version in
        select version.*
        from kl_internal.state_versions as version
        where v_old_states <> '{}' and version.state_id in (
            select unnest(v_old_states)
            union
            select move.state_id from kl_internal.state_versions as move where move.source = 'move'
        )
        -- Sort by the running maximum of created_at, which keeps each state's versions in order. An
        -- imported version keeps its time from the old backend, which may be earlier than its
        -- predecessor's.
        order by
            max(version.created_at) over (
                partition by version.state_id order by version.version_no
            ),
            version.version_no
    loop
        perform kl_internal.flag_untraced(v_version, case
            when v_version.source in ('http_backend', 'import') and not exists (
                select from kl_internal.slices as slice where slice.state_id = v_version.state_id
            ) then kl_internal.all_paths()
            else '{}'
        end);
    end loop;
end;
$$;

-- Copy each state's existing sensitive marks to its deleted namesakes.
create or replace function kl_internal.mark_stored_namesakes()
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.share_marks(mark.state_id, array_agg(mark.config_path))
    from kl_internal.sensitive_marks as mark
    where mark.state_id in (select namesake.state_id from kl_internal.deleted_namesakes as namesake)
    group by mark.state_id;
$$;

-- Apply this release's masks to the unmanaged objects, which are stored only in masked form.
create or replace function kl_internal.mask_stored_listings()
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    update kl_internal.unmatched_objects as object
    set (name, tags) = (
        select shown.name, shown.tags
        from kl_internal.masked_listing(object.type, object.resource_id, object.name, object.tags)
            as shown
    )
    where object.tags is not null;
$$;

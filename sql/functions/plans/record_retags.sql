-- A retag is an update of only the values of some default tags (last_changes.sql). kl lists those
-- of a plan, but a plan can hide one. For example, a policy document reads a retagged bucket, so
-- the text of the policy is unknown until the apply, and then stays the same. Only the saved
-- versions show that the run has done no work on that policy.

-- Record the retags that the plan of a successful run has hidden.
create or replace function kl_internal.record_retags(p_state_id uuid, p_run_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with writes as materialized (
        select change.path, kl_internal.retagged_between(change.old_body, change.new_body) as tags
        from kl_internal.state_versions as version
        cross join lateral kl_internal.changes_between(
            p_state_id, version.version_no - 1, version.version_no
        ) as change
        where version.state_id = p_state_id and version.run_id = p_run_id::text
    ),
    retags as (
        select writes.path, array_agg(distinct tag.name) filter (where tag.name <> '') as tags
        from writes
        left join unnest(writes.tags) as tag (name) on true
        group by writes.path
        having bool_and(writes.tags is not null)
    )
    update kl_internal.run_objects as planned
    set retagged = retags.tags
    from retags
    where planned.state_id = p_state_id and planned.run_id = p_run_id
        and planned.path_digest = kl_internal.text_digest(retags.path)
        and planned.retagged is null and retags.tags is not null;
$$;

-- Return the default tags to which a write gives other values, such as {tags.deployed_by}. Null if
-- the object has no default tags, or if the write changes anything else.
create or replace function kl_internal.retagged_between(p_old json, p_new json)
returns text[]
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_old    jsonb;
    v_new    jsonb;
    v_own    text;
    v_merged text;
begin
    -- Most writes end here, without being parsed.
    if (p_old::text ~ '"(tags_all|terraform_labels)"' and p_new is not null) is not true then
        return null;
    end if;
    v_old := kl_internal.projected(p_old) -> 'attributes';
    v_new := kl_internal.projected(p_new) -> 'attributes';
    v_own := case when v_new ? 'tags_all' then 'tags' else 'labels' end;
    v_merged := case when v_new ? 'tags_all' then 'tags_all' else 'terraform_labels' end;
    if jsonb_typeof(v_old -> v_merged) is distinct from 'object'
        or jsonb_typeof(v_new -> v_merged) is distinct from 'object'
        or v_old - v_own - v_merged - 'effective_labels'
            <> v_new - v_own - v_merged - 'effective_labels'
    then
        return null;
    end if;

    return (
        select coalesce(array_agg(v_own || '.' || after.key), '{}')
        from jsonb_each(v_old -> v_merged) as before
        full join jsonb_each(v_new -> v_merged) as after on after.key = before.key
        where after.value is distinct from before.value
        -- Adding or removing a key is work, and so is an edit of the object's own tag.
        having bool_and(
            before.key is not null and after.key is not null
            and (v_new -> v_own ? after.key) is not true
        ) is not false
    );
end;
$$;

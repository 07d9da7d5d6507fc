-- Terraform's plan refreshes objects, and its apply saves the refreshed values as if they were its
-- own changes. No later refresh could then find that drift. So:
--
-- 1. Before the apply, kl announces the objects that the plan's refresh has changed.
-- 2. Terraform's first save has all refreshed values. An announced object that this version stores
--    with those values becomes drift, in the same transaction and by the rules of a refresh.
-- 3. An object that the apply has already changed has other values, and one outside the slice's
--    writes is not stored, so neither becomes drift. A later save settles drift as any write does.

create or replace function kl.announce_drift(
    p_state          text,
    p_apply_id       uuid,
    p_objects        json,
    p_ignore_changes jsonb default '{}',
    p_slice          text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.lock_state_row(p_state, p_slice => p_slice)).id;
    v_writes   kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
begin
    if not exists (
        select
        from kl_internal.apply_runs as run
        where run.state_id = v_state_id and run.id = p_apply_id
            and run.principal = (kl_internal.caller()).principal
    ) then
        raise exception using
            errcode = 'KL102', detail = json_build_object('apply_id', p_apply_id),
            message = format('the caller has not begun an apply run %s of this state', p_apply_id);
    end if;

    insert into kl_internal.found_drift (
        state_id, apply_id, stored_path, path, is_gone, attributes_digest, attributes_length
    )
    select
        v_state_id, p_apply_id,
        kl_internal.object_path(coalesce(given.moved_from, given.address), given.deposed),
        kl_internal.object_path(given.address, given.deposed),
        coalesce(given.is_gone, false), given.digest, given.length
    from json_to_recordset(p_objects) as given (
        address text, deposed text, moved_from text, is_gone boolean, digest uuid, length integer
    )
    on conflict do nothing;  -- the first response was lost

    perform kl_internal.replace_ignore_changes(v_state_id, v_writes, p_ignore_changes);
end;
$$;

comment on function kl.announce_drift(text, uuid, json, jsonb, text) is
'Name the objects that the plan of kl apply has found changed outside Terraform.

Call it after kl.begin_scoped_apply. The objects that the run then stores as the plan found them are
listed as drift. p_objects: [{"address", "deposed", "moved_from", "is_gone", "digest", "length"}].
digest: the first 16 bytes of the SHA-256 of the refreshed attributes, as JSON without white space.
length: the characters of that JSON. Without a digest, any stored change counts. p_ignore_changes:
the ignore_changes of their blocks, as {"aws_instance.web": ["tags"]}; other blocks keep theirs.
p_slice: the slice of the root module.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL205, KL206.';

-- Replace the ignore_changes of the given blocks, if they have objects in p_paths.
create or replace function kl_internal.replace_ignore_changes(
    p_state_id uuid,
    p_paths    kl_internal.paths,
    p_ignored  jsonb
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_blocks text[] := array(
        select given.address
        from jsonb_object_keys(p_ignored) as given (address)
        where kl_internal.instance_paths(p_state_id, array[given.address]) && p_paths
    );
begin
    with wanted as materialized (
        select block.address, entry.attribute
        from unnest(v_blocks) as block (address)
        cross join jsonb_array_elements_text(p_ignored -> block.address) as entry (attribute)
        where octet_length(block.address || entry.attribute) <= 2000  -- the limit of an index row
    ),
    removed as (
        delete from kl_internal.drift_rules as rule
        where rule.state_id = p_state_id and rule.source = 'configuration'
            and rule.address = any (v_blocks)
            and (rule.address, rule.attribute) not in (
                select wanted.address, wanted.attribute from wanted
            )
    )
    insert into kl_internal.drift_rules (state_id, source, address, attribute, reason, actor)
    select
        p_state_id, 'configuration', wanted.address, wanted.attribute, 'ignore_changes',
        (select kl_internal.actor())
    from wanted
    on conflict do nothing;
    perform kl_internal.apply_drift_rules(p_state_id);
end;
$$;

-- Record the announced drift that a version stores. Returns whether there is any.
create or replace function kl_internal.record_announced_drift(p_state_id uuid, p_version_no bigint)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
as $$
declare
    v_apply_id uuid;
    v_closed   bigint[];
    v_paths    text[];
begin
    if not exists (
        select from kl_internal.found_drift as announced where announced.state_id = p_state_id
    ) then
        return false;
    end if;
    select kl_internal.uuid_or_null(version.run_id) into v_apply_id
    from kl_internal.state_versions as version
    where version.state_id = p_state_id and version.version_no = p_version_no;

    select array_agg(stored.id), array_agg(announced.path) into v_closed, v_paths
    from kl_internal.found_drift as announced
    cross join lateral (
        select object.id, object.body
        from kl_internal.objects as object
        where object.state_id = p_state_id and object.path = announced.stored_path
            and object.closed_no is not null
            and object.closed_no + 0 = p_version_no  -- by path, not among all that it closed
        offset 0
    ) as stored
    left join lateral (
        select object.id, object.body
        from kl_internal.objects as object
        where object.state_id = p_state_id and object.path = announced.path
            and object.closed_no is null
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as saved on true
    where announced.state_id = p_state_id and announced.apply_id = v_apply_id and case
        -- If a refresh has listed the deletion already, removing the object settles it.
        when announced.is_gone then saved.id is null and not exists (
            select
            from kl_internal.drift as known
            where known.open_state = p_state_id and known.path = announced.stored_path
                and known.kind = 'deleted'
        )
        when saved.id is null then false
        when announced.attributes_digest
            <> kl_internal.attributes_digest(saved.body, announced.attributes_length) then false
        -- As in a refresh, a difference in form alone is no change.
        else kl_internal.value_change(
            kl_internal.projected(stored.body) -> 'attributes',
            kl_internal.projected(saved.body) -> 'attributes'
        ) is not null
    end;

    -- This also removes the rows of runs that have ended without a save.
    delete from kl_internal.found_drift as announced
    where announced.state_id = p_state_id and (
        announced.apply_id = v_apply_id or not exists (
            select
            from kl_internal.apply_runs as run
            where run.state_id = p_state_id and run.id = announced.apply_id
                and run.slice is not null
        )
    );
    if v_closed is null then
        return false;
    end if;
    perform kl_internal.find_drift(p_state_id, p_version_no, v_closed, v_paths);
    return true;
end;
$$;

-- The digest of an object's attributes, if their text has this length. The body is not parsed,
-- because json -> fails on a NUL.
create or replace function kl_internal.attributes_digest(p_body json, p_length integer)
returns uuid
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.text_digest(substr(
        p_body::text, strpos(p_body::text, '"attributes":') + length('"attributes":'),
        case when p_length >= 0 then p_length else 0 end
    ));
$$;

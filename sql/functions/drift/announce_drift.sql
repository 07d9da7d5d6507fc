-- Terraform's plan refreshes objects, and its apply saves the refreshed values as if they were its
-- own changes. No later refresh could then find that drift, so kl apply records it in these steps:
--
-- 1. Before the apply, kl announces to the server which objects the plan's refresh has changed,
--    with digests of their refreshed attributes.
-- 2. Terraform's first save has all refreshed values. A saved object that matches its announced
--    digest counts as the provider's result. The same transaction "judges" it as a refresh would:
--    it compares the object with the one stored before, and opens, updates or ends findings.
-- 3. The apply may already have changed an object. Then only the arguments that still match their
--    digests are judged.
--
-- If the apply runs in a slice, the objects outside that slice are not saved. Their drift is not
-- recorded here, but the next refresh still finds it.

create or replace function kl.announce_drift(
    p_state          text,
    p_apply_id       uuid,
    p_objects        json,
    p_ignore_changes jsonb default '{}',
    p_slice          text default '',
    p_blocks         jsonb default '{}'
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
        state_id, apply_id, stored_path, path, is_gone, attributes_digest, attributes_length,
        arguments
    )
    select
        v_state_id, p_apply_id,
        kl_internal.object_path(coalesce(given.moved_from, given.address), given.deposed),
        kl_internal.object_path(given.address, given.deposed),
        coalesce(given.is_gone, false), given.digest, given.length, given.arguments
    from json_to_recordset(p_objects) as given (
        address text, deposed text, moved_from text, is_gone boolean, digest uuid, length integer,
        arguments jsonb
    )
    on conflict do nothing;  -- the client retries if the first response was lost

    perform kl_internal.replace_ignore_changes(v_state_id, v_writes, p_ignore_changes);
    perform kl_internal.record_block_arguments(v_state_id, (
        select jsonb_object_agg(block.key, block.value)
        from jsonb_each(p_blocks) as block
        where kl_internal.instance_paths(v_state_id, array[block.key]) && v_writes
    ), p_is_complete => false);
    -- Update kl_internal.claims, the index of resources that manage parts of other objects. Judging
    -- needs that index, and updating it now makes Terraform's save faster.
    perform kl_internal.index_claims(v_state_id);
end;
$$;

comment on function kl.announce_drift(text, uuid, json, jsonb, text, jsonb) is
'Report the objects that the plan of kl apply has found changed outside Terraform.

Call it after kl.begin_scoped_apply. If the run then stores an object with its refreshed values, the
object is listed as drift. p_objects: [{"address", "deposed", "moved_from", "is_gone", "digest",
"length", "arguments"}]. digest: the first 16 bytes of the SHA-256 of the refreshed attributes, as
JSON without white space. length: the number of characters in that JSON. Without a digest, any
stored change counts. arguments: such a digest for each attribute that has changed.
p_ignore_changes, p_blocks: as for kl.commit_refresh, but the records of omitted blocks are kept.
p_slice: the slice of the root module.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private, repeatable.';

-- Replace the recorded ignore_changes of each block in p_ignored that has objects in p_paths, and
-- reclassify the open findings. p_ignored: for example {"aws_instance.web": ["tags"]}.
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
        -- Skip an entry that is too long for an index row.
        where octet_length(block.address || entry.attribute) <= 2000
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
    perform kl_internal.classify_findings(p_state_id);
end;
$$;

-- Update the findings of the objects that were passed to kl.announce_drift, and whose refreshed
-- values or deletion the version p_origin.version_no stores. Returns whether there are any.
create or replace function kl_internal.judge_announced(p_origin kl_internal.reading_origin)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state_id constant uuid := p_origin.state_id;
    v_run      kl_internal.apply_runs%rowtype;
    v_readings kl_internal.reading[];
begin
    if not exists (
        select from kl_internal.found_drift as announced where announced.state_id = v_state_id
    ) then
        return false;
    end if;
    select run.* into v_run
    from kl_internal.version_of(v_state_id, p_origin.version_no) as version
    join kl_internal.apply_runs as run
        on run.state_id = v_state_id and run.id = kl_internal.uuid_or_null(version.run_id);

    -- For each announced object that this version has rewritten or removed, pair its previous row
    -- with the saved one. If the apply has changed the object further, compare only the attributes
    -- that match their digests. If the apply has also replaced it ("successor"), skip it.
    select array_agg(kl_internal.new_reading(
        p_stored_id => stored.id, p_live_id => saved.id, p_arguments => unchanged.arguments
    ))
    into v_readings
    from kl_internal.found_drift as announced
    cross join lateral (
        select object.id, object.body
        from kl_internal.objects as object
        where object.state_id = v_state_id and object.path = announced.stored_path
            and object.closed_no is not null
            and object.closed_no + 0 = p_origin.version_no  -- "+ 0" forces a lookup by path
        offset 0
    ) as stored
    left join lateral kl_internal.open_object(v_state_id, announced.path) as saved on true
    left join lateral kl_internal.link_to(v_state_id, saved.id) as link on true
    cross join lateral (
        select case
            when announced.attributes_digest
                <> kl_internal.attributes_digest(saved.body, announced.attributes_length)
            then kl_internal.arguments_as_announced(saved.body, announced.arguments)
        end
    ) as unchanged (arguments)
    where announced.state_id = v_state_id and announced.apply_id = v_run.id and case
        when announced.is_gone then saved.id is null
        when saved.id is null then false
        when unchanged.arguments is not null then link.relation <> 'successor'
        -- Skip an object that differs only in empty values, such as null -> [], as a refresh does
        -- not count that as drift either.
        else kl_internal.value_change(
            kl_internal.projected(stored.body) -> 'attributes',
            kl_internal.projected(saved.body) -> 'attributes'
        ) is not null
    end;

    -- Delete this run's announcements, and those of runs that have ended without a save.
    delete from kl_internal.found_drift as announced
    where announced.state_id = v_state_id and (
        announced.apply_id = v_run.id or not exists (
            select
            from kl_internal.apply_runs as run
            where run.state_id = v_state_id and run.id = announced.apply_id
                and run.awaits_finish
        )
    );
    if v_readings is null then
        return false;
    end if;
    -- Date the provider's results at the run's start. A resource that this run removes, such as an
    -- aws_route, existed when the plan read the route table, so its route must not count as drift.
    p_origin.read_at := v_run.started_at;
    p_origin.is_first := kl_internal.is_first_reading(v_state_id, '', true);
    perform kl_internal.judge_readings(p_origin, v_readings);
    return true;
end;
$$;

-- The names of a saved object's attributes whose values match their announced digests.
create or replace function kl_internal.arguments_as_announced(p_body json, p_digests jsonb)
returns text[]
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        select attribute.key
        from json_each(p_body -> 'attributes') as attribute
        where kl_internal.text_digest(attribute.value::text) = (p_digests ->> attribute.key)::uuid
    );
exception
    -- Match no attribute if the body cannot be parsed, as with a NUL: the save must not fail.
    when data_exception then
        return '{}';
end;
$$;

-- The digest of the p_length characters after "attributes": in an object's body. That is the digest
-- of the attributes if they have the announced length. The body is not parsed, because the json
-- operator -> fails on a NUL.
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

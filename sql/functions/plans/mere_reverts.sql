-- -skip-reverts may leave a planned change out only if it is a "mere revert": it would only restore
-- the values that the object had before the runs whose edits the checkout lacks. Any other
-- difference is this checkout's own edit.
--
-- For example, Ann has applied size = 2, and Bob's plan returns to size = 1. That is a mere revert.
-- If his plan also adds a tag, both have edited the object, and his change cannot be left out.

create or replace function kl.mere_reverts(
    p_state        text,
    p_changes      json,
    p_runs         uuid[],
    p_slice        text default '',
    p_unbound_tags text[] default '{}'
)
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read')).id;
    v_visible  constant kl_internal.paths := kl_internal.readable_paths(v_state_id, p_slice);
begin
    return array(
        select change.address
        from json_to_recordset(p_changes) as change (address text, planned jsonb)
        cross join lateral kl_internal.address_path(change.address) as object (path)
        cross join lateral kl_internal.version_before_runs(
            v_state_id, change.address, p_runs, p_unbound_tags
        ) as base (version_no)
        cross join lateral kl_internal.body_at(v_state_id, base.version_no, object.path) as earlier
        where v_visible @> object.path and case
            when change.planned is null then earlier.body is null
            when earlier.body is null or earlier.body ->> 'status' = 'tainted' then false
            else not exists (
                select
                from jsonb_each(change.planned) as attribute
                where not kl_internal.is_restored(
                    attribute.value, earlier.body -> 'attributes' -> attribute.key, false
                )
            )
        end
    );
end;
$$;

comment on function kl.mere_reverts(text, json, uuid[], text, text[]) is
'Find the planned changes that would only restore the values that their objects had before the given
runs.

p_changes: [{"address", "planned"}]. planned has the attributes that the change sets, or is null if
it destroys the object. The placeholder {"(unknown)": true} matches any stored value, so use it only
for values that the provider computes. p_runs: the runs whose edits the checkout lacks. Returns
addresses, and no values. It omits an object that p_slice cannot see, that was tainted before those
runs, or whose earlier version is pruned or encrypted. p_unbound_tags: as for kl.last_runs.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

create or replace function kl.outputs_losing_changes(
    p_state   text,
    p_outputs json,
    p_runs    uuid[],
    p_slice   text default ''
)
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state   kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:read');
    v_visible constant kl_internal.paths := kl_internal.readable_paths(v_state.id, p_slice);
begin
    return array(
        with runs as (
            select min(version.version_no) - 1 as before_no, max(version.version_no) as after_no
            from kl_internal.state_versions as version
            where version.state_id = v_state.id and version.run_id = any (p_runs::text[])
            group by version.run_id
        )
        select distinct output.address
        from json_to_recordset(p_outputs) as output (address text, planned jsonb)
        cross join lateral kl_internal.address_path(output.address) as object (path)
        cross join runs as run
        cross join lateral kl_internal.body_at(v_state.id, v_state.version_no, object.path)
            as stored
        left join lateral kl_internal.body_at(v_state.id, run.before_no, object.path) as earlier
            on true
        left join lateral kl_internal.body_at(v_state.id, run.after_no, object.path) as later
            on true
        where not v_visible @> object.path or earlier.is_known is null or later.is_known is null
            or not kl_internal.keeps_change(
                earlier.body -> 'value', later.body -> 'value', stored.body -> 'value',
                output.planned
            )
    );
end;
$$;

comment on function kl.outputs_losing_changes(text, json, uuid[], text) is
'Find the planned outputs that would lose a change which one of the runs p_runs has made to them.

p_outputs: [{"address", "planned"}]; planned is the new value, or null for a removal. Returns
addresses, and no values. It includes the outputs that cannot be checked, because p_slice cannot see
them, or because the version before or after a run is pruned or encrypted.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

-- The version just before the runs p_runs began to change an object. Only their versions after the
-- object's last change by another writer count. For example, if p_runs changed it in v3, v7 and v8,
-- and another run did in v5, the result is 6.
create or replace function kl_internal.version_before_runs(
    p_state_id     uuid,
    p_address      text,
    p_runs         uuid[],
    p_unbound_tags text[]
)
returns bigint
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with object as (
        select
            kl_internal.address_path(p_address) as path,
            kl_internal.path_address(kl_internal.config_path(p_address)) as block
    ),
    other_write as materialized (
        select coalesce(max(change.version_no), 0) as version_no
        from object
        cross join lateral kl_internal.last_change(
            p_state_id, array[object.path], array[object.block], p_runs, p_unbound_tags
        ) as change
    )
    select min(version.version_no) - 1
    from object
    join kl_internal.run_objects as planned
        on planned.state_id = p_state_id
        and planned.path_digest = kl_internal.text_digest(object.path)
    join kl_internal.state_versions as version
        on version.state_id = p_state_id and version.run_id = planned.run_id::text
    where planned.run_id = any (p_runs)
        and version.version_no > (select other_write.version_no from other_write);
$$;

-- The body of the object at p_path in a version, or a null body if the object did not exist then.
-- Returns no row if the version is pruned or encrypted.
create or replace function kl_internal.body_at(p_state_id uuid, p_version_no bigint, p_path text)
returns table (is_known boolean, body jsonb)
language sql stable rows 1
set search_path = pg_catalog, pg_temp
as $$
    select true, (
        select kl_internal.projected(object.body)
        from kl_internal.objects_ever_at(p_state_id, array[p_path]) as object
        where object.opened_no <= p_version_no and coalesce(object.closed_no > p_version_no, true)
    )
    where p_version_no = 0 or exists (
        select
        from kl_internal.state_versions as version
        where version.state_id = p_state_id and version.version_no = p_version_no
            and not version.pruned and not version.encrypted
    );
$$;

-- Whether a planned value equals a stored one. Providers store a zero value for an unset argument,
-- so a planned null also equals "", [], {}, false and 0, and the first three equal one another. The
-- placeholder {"(unknown)": true} equals anything. p_is_exact turns the tolerance for zero values
-- off, and is set inside a dynamically typed value, which is stored as {"value": ..., "type": ...}.
create or replace function kl_internal.is_restored(
    p_planned  jsonb,
    p_stored   jsonb,
    p_is_exact boolean
)
returns boolean
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_stored constant jsonb := coalesce(p_stored, 'null');
    v_types  constant text[] := array[jsonb_typeof(p_planned), jsonb_typeof(v_stored)];
    v_empty  constant jsonb[] := array['null', '""', '[]', '{}']::jsonb[];
begin
    if p_planned = v_stored or p_planned = '{"(unknown)": true}' then
        return true;
    elsif v_types[2] = 'object' and v_stored ?& '{value,type}'
        and v_stored - 'value' - 'type' = '{}' and not p_is_exact
    then
        return kl_internal.is_restored(p_planned, v_stored -> 'value', true);
    elsif v_types = '{object,object}' then
        return not exists (
            select
            from jsonb_object_keys(p_planned || v_stored) as member (key)
            where not (p_planned ? member.key and v_stored ? member.key)
                or not kl_internal.is_restored(
                    p_planned -> member.key, v_stored -> member.key, p_is_exact
                )
        );
    elsif v_types = '{array,array}' then
        return jsonb_array_length(p_planned) = jsonb_array_length(v_stored) and not exists (
            select
            from rows from (jsonb_array_elements(p_planned), jsonb_array_elements(v_stored))
                as element (planned, stored)
            where not kl_internal.is_restored(element.planned, element.stored, p_is_exact)
        );
    elsif v_types = '{string,number}' then
        -- Compare as text, because a plan encodes a long or decimal number as a string.
        return p_planned #>> '{}' = v_stored::text;
    end if;
    return not p_is_exact and (
        (p_planned = any (v_empty) and v_stored = any (v_empty))
        or (p_planned = 'null' and v_stored in ('false', '0'))
    );
end;
$$;

-- Whether the value p_planned preserves a run's change from p_earlier to p_later. Each field or
-- element that the run changed must be planned as it is stored now (p_stored). For example, if the
-- run added the key "a" to a map, a plan may add "b", but not drop "a". SQL's null stands for a
-- missing value.
create or replace function kl_internal.keeps_change(
    p_earlier jsonb,
    p_later   jsonb,
    p_stored  jsonb,
    p_planned jsonb
)
returns boolean
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_type constant text := jsonb_typeof(p_stored);
begin
    if p_earlier is not distinct from p_later or p_planned is not distinct from p_stored then
        return true;
    elsif v_type is distinct from jsonb_typeof(p_planned) or v_type not in ('object', 'array') then
        return false;
    elsif v_type is distinct from jsonb_typeof(p_later) or v_type <> jsonb_typeof(p_earlier) then
        return false;
    elsif v_type = 'object' then
        return not exists (
            select
            from jsonb_object_keys(coalesce(p_earlier, '{}') || p_later) as member (key)
            where not kl_internal.keeps_change(
                p_earlier -> member.key, p_later -> member.key, p_stored -> member.key,
                p_planned -> member.key
            )
        );
    end if;
    -- For arrays, ignore the order. Each element that the run added or removed must occur as often
    -- in p_planned as in p_stored.
    return not exists (
        select
        from unnest(array[coalesce(p_earlier, '[]'), p_later, p_stored, p_planned])
            with ordinality as list (elements, side)
        cross join lateral jsonb_array_elements(list.elements) as element (value)
        group by element.value
        having count(*) filter (where list.side = 1) <> count(*) filter (where list.side = 2)
            and count(*) filter (where list.side = 3) <> count(*) filter (where list.side = 4)
    );
end;
$$;

-- Return the parts (fields or elements) of an object for which judge_parts.sql may have to open,
-- update or end a finding. These are the parts whose live value, which the provider has returned,
-- differs from the state, the parts that have a finding, and the parts that may lack an owner.
--
-- An "owner" is another resource that manages all or one element of a "shared" argument
-- (shared_arguments.sql). For example, an aws_route owns one route of its route table.
create or replace function kl_internal.parts_to_judge(
    p_origin kl_internal.reading_origin,
    p_object kl_internal.compared_object
)
returns setof kl_internal.part
language plpgsql stable rows 2
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_argument  text;
    v_ownership kl_internal.ownership;
begin
    for v_argument in
        select member.name
        from kl_internal.member_names(p_object.stored, p_object.live) as member (name)
        where p_object.stored -> member.name is distinct from p_object.live -> member.name
            -- Skip an argument that the stored object lacks, if the schema is known. A newer
            -- provider has introduced it, so there is no value to compare with.
            and (p_object.stored ? member.name or p_object.schema is null)
        union
        select shared.key
        from jsonb_each(p_object.shared) as shared
        where (shared.value ? 'key' or kl_internal.is_plain_policy(shared.key, shared.value))
            and not kl_internal.is_empty(p_object.live -> shared.key)
            and kl_internal.is_unset(p_object.set_arguments, shared.key, p_object.shared)
        union
        select finding.argument
        from kl_internal.watched_findings(p_object.state_id, p_object.path) as finding
        where finding.argument <> ''
        order by 1
    loop
        if (p_object.shared ? v_argument) is not true then
            return query select * from kl_internal.field_parts(p_object, v_argument, p_origin);
            continue;
        end if;
        v_ownership := kl_internal.ownership_of(p_origin, p_object, v_argument);
        if p_object.shared -> v_argument ? 'key' then
            return query
            select * from kl_internal.shared_elements(p_object, v_argument, v_ownership);
        else
            return next kl_internal.shared_value(p_object, v_argument, v_ownership);
        end if;
    end loop;
end;
$$;

-- For an argument that is not shared, return the parts that have changed or have a finding that has
-- not ended. If a whole collection already has a finding, changes inside it are not separate parts.
-- With p_origin, is_delegated is set for the members of a list that other resources manage
-- (managed_members.sql).
create or replace function kl_internal.field_parts(
    p_object   kl_internal.compared_object,
    p_argument text,
    p_origin   kl_internal.reading_origin default null
)
returns setof kl_internal.part
language plpgsql stable rows 2
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    with watched as materialized (
        select finding.field, finding.element
        from kl_internal.watched_findings(p_object.state_id, p_object.path) as finding
        where finding.argument = p_argument
    ),
    changed as materialized (
        select divided.field, divided.element, divided.no
        from kl_internal.argument_fields(
            p_argument, kl_internal.compared_attributes(p_object.state_id, p_object.stored_id),
            kl_internal.compared_attributes(p_object.state_id, p_object.live_id),
            kl_internal.drift_schema(
                p_object.schema, kl_internal.type_of(p_object.state_id, p_object.live_id)
            )
        ) with ordinality as divided (field, element, name, changes, is_part, no)
        where divided.is_part
            and p_object.stored -> p_argument is distinct from p_object.live -> p_argument
    ),
    managed as materialized (
        select member.element
        from kl_internal.managed_members(p_origin, p_object, p_argument) as member
    ),
    parts as (
        select watched.field, watched.element, 0 as no from watched
        union all
        select changed.field, changed.element, changed.no
        from changed
        where not exists (
            select
            from generate_series(0, cardinality(changed.field)) as depth
            where changed.field[:depth] in (
                select watched.field from watched where watched.element is null
            )
        )
    )
    select
        p_argument, part.element,
        kl_internal.part_of(
            p_object.stored, p_argument, part.field, part.element, p_object.ignored
        ),
        kl_internal.part_of(p_object.live, p_argument, part.field, part.element, p_object.ignored),
        false, part.field = '{}' and exists (
            select from managed where managed.element is not distinct from part.element
        ),
        part.field
    from parts as part
    group by part.field, part.element
    order by min(part.no);
end;
$$;

-- Return the single part of a shared argument that is not a collection, such as a bucket's policy.
-- The result has two flags:
-- is_unowned: the value is a policy that the resource block does not set, so it counts as drift
-- even if the state has it.
-- is_delegated: the value does not count as this object's drift, for example because it has an
-- owner. This overrides is_unowned.
create or replace function kl_internal.shared_value(
    p_object    kl_internal.compared_object,
    p_argument  text,
    p_ownership kl_internal.ownership
)
returns kl_internal.part
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- Require an owner only for a policy without a default, which disappears with its owner. Other
    -- arguments usually keep a default or their last value after their owner is destroyed.
    v_is_policy    constant boolean :=
        kl_internal.is_plain_policy(p_argument, p_object.shared -> p_argument);
    v_is_unowned   constant boolean := v_is_policy and p_ownership.is_unset
        and (kl_internal.parsed_document(p_object.live -> p_argument) ? 'Statement') is true;
    v_is_delegated constant boolean := case
        when p_ownership.is_owned then true
        -- An empty value does not count as drift if the block sets none, or if its owner was
        -- removed or changed since the object was last read.
        when kl_internal.is_empty(p_object.live -> p_argument)
            then p_ownership.is_unset or p_ownership.was_owned
        else p_ownership.was_owned and not v_is_policy
    end;
begin
    return (
        p_argument, null::uuid, jsonb_build_object(p_argument, p_object.stored -> p_argument),
        jsonb_build_object(p_argument, p_object.live -> p_argument), v_is_unowned, v_is_delegated,
        '{}'::uuid[]
    );
end;
$$;

-- Whether a shared argument is a policy without a default, so that it needs an owner. Inlined.
create or replace function kl_internal.is_plain_policy(p_argument text, p_options jsonb)
returns boolean
language sql immutable
as $$
    select p_argument in ('policy', 'access_policies') and not p_options ? 'has_defaults';
$$;

-- Return a part for each element of a shared collection, such as a security group's rules, that
-- differs from the state, lacks a required owner, or has a finding. An element that has an owner is
-- returned only if it has a finding, and with is_delegated set, so that the caller ends the
-- finding.
create or replace function kl_internal.shared_elements(
    p_object    kl_internal.compared_object,
    p_argument  text,
    p_ownership kl_internal.ownership
)
returns setof kl_internal.part
language plpgsql stable rows 2
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_stored       constant jsonb := p_object.stored -> p_argument;
    v_live         constant jsonb := p_object.live -> p_argument;
    -- Whether each element without an owner is drift. That is so if the block does not set the
    -- argument, and the cloud adds no default elements.
    v_needs_owners constant boolean := p_ownership.is_unset
        and not p_object.shared -> p_argument ? 'has_defaults';
begin
    return query
    with present as (
        select
            kl_internal.text_digest(key) as id, v_live ? key as is_live,
            v_stored -> key is distinct from v_live -> key as differs
        from kl_internal.member_names(v_stored, v_live) as key
    ),
    watched as (
        select distinct finding.element as id, true as has_finding
        from kl_internal.watched_findings(p_object.state_id, p_object.path) as finding
        where finding.argument = p_argument
    )
    select
        p_argument, id, kl_internal.part_of(p_object.stored, p_argument, '{}', id),
        kl_internal.part_of(p_object.live, p_argument, '{}', id), v_needs_owners,
        judged.is_delegated, '{}'::uuid[]
    from present
    full join watched using (id)
    cross join lateral (
        select case
            when p_ownership.is_owned or id = any (p_ownership.owned) then true
            when present.is_live then false
            -- A missing element does not count as drift if the block sets none, or if its owner was
            -- removed or changed since the object was last read.
            else p_ownership.is_unset or p_ownership.was_owned or id = any (p_ownership.once_owned)
        end
    ) as judged (is_delegated)
    where watched.has_finding or not judged.is_delegated and (present.differs or v_needs_owners);
end;
$$;

-- Find the owners of an object's shared argument. kl_internal.new_ownership explains the fields.
create or replace function kl_internal.ownership_of(
    p_origin   kl_internal.reading_origin,
    p_object   kl_internal.compared_object,
    p_argument text
)
returns kl_internal.ownership
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        with claims as (
            select
                claim.element, claim.ended_at > p_origin.read_at as is_current,
                -- Whether the owner still existed when the object was last refreshed or written. If
                -- so, a value that has disappeared with the owner does not count as drift.
                claim.ended_at >= greatest(p_object.last_read_at, written.created_at) as is_recent
            from kl_internal.object_of(p_object.state_id, p_object.stored_id) as stored
            cross join lateral kl_internal.version_of(p_object.state_id, stored.opened_no)
                as written
            cross join kl_internal.claims_on(
                p_object.state_id, p_object.live_id, p_object.live, p_object.shared -> p_argument
            ) as claim
        )
        select kl_internal.new_ownership(
            p_is_unset => kl_internal.is_unset(p_object.set_arguments, p_argument, p_object.shared),
            p_is_owned => count(*) filter (where claim.is_current and claim.element is null) > 0,
            p_owned => coalesce(array_agg(claim.element) filter (
                where claim.is_current and claim.element is not null
            ), '{}'),
            p_was_owned => count(*) filter (where claim.is_recent and claim.element is null) > 0,
            p_once_owned => coalesce(array_agg(claim.element) filter (
                where claim.is_recent and claim.element is not null
            ), '{}')
        )
        from claims as claim
    );
end;
$$;

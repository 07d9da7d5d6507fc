-- The rule: a claim records that a managed object, the owner, manages all or one element of another
-- object's shared argument (shared_arguments.sql), in any state of the environment. For example, an
-- aws_route claims one route of its route table. Claims are computed from unmasked values, so
-- masking does not affect them. The argument and the element are stored only as digests.
--
-- Claims are indexed on demand, so that not every write pays for them. A write only adds a row to
-- the queue claim_backlog. A transaction that needs claims first indexes the objects that its
-- environment has queued, and deletes exactly the rows of the queue that it has seen. An object row
-- never changes, so its claims stay valid, and kl_internal.claims_on checks whether the row is
-- still current. Two transactions may index the same object. Duplicate claims are harmless, so
-- neither waits.

-- Bring the claims of a state's environment up to date, if the state has any shared argument.
create or replace function kl_internal.index_claims(p_state_id uuid)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_environment_id constant uuid := (
        select state.environment_id from kl_internal.states as state where state.id = p_state_id
    );
    v_queued         record;
begin
    if not exists (
        select
        from kl_internal.blocks as block
        where block.state_id = p_state_id and block.type = any (array(
            select distinct shared.type from kl_internal.shared_arguments as shared
        ))
    ) then
        return;
    end if;
    select
        array_agg(queued.state_id) filter (where queued.is_live) as live_states,
        array_agg(queued.state_id) filter (where queued.is_live is not true) as deleted_states,
        array_agg(queued.batch) filter (where queued.is_live is not true) as deleted_batches
    into v_queued
    from (
        select queued.state_id, queued.batch, (
            select state.deleted_at is null
            from kl_internal.states as state
            where state.id = queued.state_id
        ) as is_live
        from kl_internal.claim_backlog as queued
        where queued.environment_id = v_environment_id
        offset 0  -- computes is_live once
    ) as queued;
    perform kl_internal.index_state_claims(v_queued.live_states);
    -- A deleted state only leaves the queue. kl.undelete_state queues it again.
    perform kl_internal.dequeue_claims(v_queued.deleted_states, v_queued.deleted_batches);
end;
$$;

-- Queue the objects that a state has opened from version p_first_no on.
create or replace function kl_internal.queue_claims(p_state_id uuid, p_first_no bigint)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    insert into kl_internal.claim_backlog (state_id, environment_id, first_no)
    select state.id, state.environment_id, p_first_no
    from kl_internal.states as state
    where state.id = p_state_id;
end;
$$;

-- Insert the claims of the objects that these states have queued.
create or replace function kl_internal.index_state_claims(p_state_ids uuid[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set enable_hashjoin = on  -- the caller may turn it off
as $$
declare
    v_queued record;
    v_types  text[];
begin
    for v_queued in
        select queued.state_id, min(queued.first_no) as first_no, array_agg(queued.batch) as batches
        from kl_internal.claim_backlog as queued
        where queued.state_id = any (p_state_ids)
        group by queued.state_id
    loop
        if v_types is null then
            v_types := array(select distinct owner.type from kl_internal.shared_owners as owner);
        end if;
        perform kl_internal.insert_claims(v_queued.state_id, array(
            select object.id
            from kl_internal.objects as object
            where object.state_id = v_queued.state_id and object.opened_no >= v_queued.first_no
                -- "is true" keeps this a hashed subplan, which reads no blocks if no object is new.
                and (object.block in (
                    select block.digest
                    from kl_internal.blocks as block
                    where block.state_id = v_queued.state_id and block.type = any (v_types)
                )) is true
        ));
        perform kl_internal.dequeue_claims(array[v_queued.state_id], v_queued.batches);
    end loop;
end;
$$;

-- Delete rows of the queue. Leave those that another transaction has locked, which does the same.
create or replace function kl_internal.dequeue_claims(p_state_ids uuid[], p_batches uuid[])
returns void
language plpgsql volatile strict
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    delete from kl_internal.claim_backlog as done
    where done.ctid = any (array(
        select seen.ctid
        from kl_internal.claim_backlog as seen
        -- "is true" keeps the index scan from trying each pair of a state and a batch.
        where seen.state_id = any (p_state_ids) and (seen.batch = any (p_batches)) is true
        for update skip locked
    ));
end;
$$;

-- Insert the claims that the objects p_ids make as owners.
create or replace function kl_internal.insert_claims(p_state_id uuid, p_ids bigint[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    if cardinality(p_ids) = 0 then
        return;
    end if;
    with owners as materialized (table kl_internal.shared_owners),
    objects as materialized (
        select
            object.id, block.type, coalesce(object.provider, block.provider) as provider,
            kl_internal.projected(object.body) -> 'attributes' as fields
        from unnest(p_ids) as given (id)
        cross join lateral kl_internal.object_of(p_state_id, given.id) as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
        where block.mode = 'managed' and block.type in (select owner.type from owners as owner)
    ),
    -- An owner such as a policy attachment has no attribute with its cloud account. So take the
    -- account from other objects of the same provider configuration.
    accounts as materialized (
        select object.provider, kl_internal.provider_account(p_state_id, object.provider) as account
        from objects as object
        join owners as owner on owner.type = object.type
        where owner.name in (
            select shared.name
            from kl_internal.shared_arguments as shared
            where shared.options ? 'is_name'
        )
        group by object.provider
    )
    insert into kl_internal.claims (state_id, id, argument, element, account)
    select
        p_state_id, object.id, kl_internal.argument_digest(owner.name, named.link),
        kl_internal.text_digest(claimed.key), coalesce(
            -- A customer managed policy can only be attached within its own account, so its ARN
            -- also gives the role's account.
            substring(object.fields ->> 'policy_arn' from '^arn:[\w-]+:iam::(\d+):'),
            (select known.account from accounts as known where known.provider = object.provider)
        )
    from objects as object
    join owners as owner on owner.type = object.type
    cross join jsonb_path_query(
        object.fields, kl_internal.field_path(replace(owner.link, '..', 'id'))
    ) as given (link)
    cross join lateral (
        select case owner.link
            -- The link ".." means the parent of the owner's Azure ID: drop the last two segments.
            when '..' then regexp_replace(given.link #>> '{}', '(/[^/]*){2}$', '')
            else given.link #>> '{}'
        end
    ) as named (link)
    cross join unnest(case
        when owner.key is null then '{null}'
        else kl_internal.element_keys(object.fields, owner.key, named.link)
    end) as claimed (key)
    where named.link <> '' and (
        owner.condition is null
        -- Check a condition such as egress=false. An unset attribute counts as false.
        or coalesce(object.fields ->> split_part(owner.condition, '=', 1), 'false')
            = split_part(owner.condition, '=', 2)
    );
end;
$$;

-- The digest that identifies the shared argument p_name of the object whose ID, ARN or name is
-- p_link. An Azure ID, which starts with "/", is case-insensitive. Inlined.
create or replace function kl_internal.argument_digest(p_name text, p_link text)
returns uuid
language sql immutable
as $$
    select kl_internal.text_digest(
        p_name || ' ' || case when p_link ^@ '/' then pg_catalog.lower(p_link) else p_link end
    );
$$;

-- The claims on one shared argument of the object p_id. ended_at: when the owner was removed or
-- changed, or 'infinity' if it is current. A null element stands for the whole argument.
-- p_attributes: the object's attributes. p_shared: the argument's entry in the result of
-- kl_internal.shared_arguments_of.
create or replace function kl_internal.claims_on(
    p_state_id   uuid,
    p_id         bigint,
    p_attributes jsonb,
    p_shared     jsonb
)
returns table (element uuid, ended_at timestamptz)
language plpgsql stable rows 10
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_environment_id constant uuid := (
        select state.environment_id from kl_internal.states as state where state.id = p_state_id
    );
    -- If owners refer to the object by name, find its cloud account, because a name is unique only
    -- there. The query skips a claim from another account, unless the owner has the same state and
    -- provider configuration as the object.
    v_account        constant text := case when p_shared ? 'is_name' then
        kl_internal.object_account('managed', kl_internal.type_of(p_state_id, p_id), p_attributes)
    end;
begin
    return query
    select claim.element, least(coalesce(closing.created_at, 'infinity'), state.deleted_at)
    from kl_internal.claims_naming(p_attributes, p_shared) as claim
    cross join lateral (
        select state.deleted_at
        from kl_internal.states as state
        where state.id = claim.state_id and state.environment_id = v_environment_id
        offset 0
    ) as state
    cross join lateral kl_internal.object_of(claim.state_id, claim.id) as owner
    left join lateral kl_internal.version_of(claim.state_id, owner.closed_no) as closing on true
    where case
        when claim.account <> v_account then claim.state_id = p_state_id
            and kl_internal.provider_of(p_state_id, p_id)
                = kl_internal.provider_of(p_state_id, owner.id)
        else true
    end;
end;
$$;

-- The claims, in all states, on one shared argument of the object with p_attributes. An owner may
-- refer to that object by its cloud ID, its ARN, or the attribute that the option known_as names.
-- p_shared: the argument's options, from kl_internal.shared_arguments_of. Inlined.
create or replace function kl_internal.claims_naming(p_attributes jsonb, p_shared jsonb)
returns setof kl_internal.claims
language sql stable
as $$
    select claim.*
    from (
        select distinct p_attributes ->> name
        from unnest(array['id', 'arn', p_shared ->> 'known_as']) as name
    ) as known (link)
    cross join lateral (
        select claim.*
        from kl_internal.claims as claim
        where claim.argument = kl_internal.argument_digest(p_shared ->> 'name', known.link)
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as claim;
$$;

-- The provider configuration of an object.
create or replace function kl_internal.provider_of(p_state_id uuid, p_id bigint)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(object.provider, block.provider)
    from kl_internal.object_of(p_state_id, p_id) as object
    cross join lateral kl_internal.block_of(p_state_id, object.block) as block;
$$;

-- The cloud account of a provider configuration, taken from its first current object that has one,
-- or null. A data source may describe another account's object, so it counts only if it describes
-- the caller's identity or an IAM role.
create or replace function kl_internal.provider_account(p_state_id uuid, p_provider text)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select named.account
        from kl_internal.objects as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
        cross join kl_internal.object_account(
            case block.type when 'aws_iam_role' then 'managed' else block.mode end, block.type,
            kl_internal.projected(object.body) -> 'attributes'
        ) as named (account)
        where object.state_id = p_state_id and object.closed_no is null
            and coalesce(object.provider, block.provider) = p_provider and named.account is not null
        order by object.path
        limit 1
    );
end;
$$;

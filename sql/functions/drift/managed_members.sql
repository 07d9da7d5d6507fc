-- The rule: a member of a list of strings is no drift if a dependent of the list's object manages
-- it. That dependent, the member's "holder", names the object by its ID or name, and has the member
-- in another argument. This covers the types that shared_arguments.sql does not list.
--
--     the object's list                       the holder's arguments
--     vault_identity_group.member_entity_ids  group_id, member_entity_ids
--     postgresql_role.roles                   role, grant_role
--     consul_acl_token.policies               token_id, policy
--
-- The holder's argument must also contain the first four letters of the list's name, and the one
-- that names the object must contain a word of its type. These tests only add caution: a group's
-- alias "sudo" must not excuse a policy "sudo" that was added by hand, and a grant on the database
-- "shop" says nothing of the role "shop".
-- A list that the object's own block sets has no holders.

-- Return the parts of the argument p_argument whose change holders explain: an added member has a
-- holder, and a removed member has lost its holder. Each row has the digest of such a member, or
-- null for the whole list, if holders explain all of its differences from the intended list.
create or replace function kl_internal.managed_members(
    p_origin   kl_internal.reading_origin,
    p_object   kl_internal.compared_object,
    p_argument text
)
returns table (element uuid)
language plpgsql stable strict rows 2
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_live     constant jsonb := p_object.live -> p_argument;
    -- The object with the intended list. A refresh stores the drift, so a finding has precedence.
    v_before   kl_internal.objects;
    v_intended jsonb;
begin
    if jsonb_typeof(coalesce(v_live, 'null')) not in ('array', 'null') then
        return;
    end if;
    select * into v_before
    from kl_internal.object_of(p_object.state_id, coalesce((
        select finding.before_id
        from kl_internal.watched_findings(p_object.state_id, p_object.path) as finding
        where finding.argument = p_argument
        order by finding.id
        limit 1
    ), p_object.stored_id));
    v_intended := kl_internal.real_attributes(p_object.state_id, v_before.id) -> p_argument;
    if (
        'string' in (
            jsonb_typeof(v_live -> 0), jsonb_typeof(p_object.stored -> p_argument -> 0),
            jsonb_typeof(jsonb_path_query_first(v_intended, 'strict $[0]', silent => true))
        )
    ) is not true
        or p_argument = any (kl_internal.arguments_set_for(p_object.state_id, v_before.address))
    then
        return;
    end if;

    return query
    with members as materialized (
        select
            member.value, bool_or(list.is_live) as is_live,
            bool_or(list.is_intended) as is_intended
        from (values
            (v_live, true, false), (v_intended, false, true),
            (p_object.stored -> p_argument, false, false)
        ) as list (value, is_live, is_intended)
        cross join kl_internal.members(list.value) as member
        group by member.value
    ),
    holders as materialized (
        select held.member, bool_or(held.is_current) as is_current
        from kl_internal.held_members(
            p_origin, p_object, p_argument,
            -- Search the history only if a member is missing.
            (select v_before.opened_no from members where not members.is_live limit 1)
        ) as held
        group by held.member
    ),
    judged as materialized (
        select members.*, coalesce(holders.is_current = members.is_live, false) as is_explained
        from members
        left join holders on holders.member = members.value
    )
    select kl_internal.text_digest(judged.value::text) from judged where judged.is_explained
    union all
    select null
    from judged
    where judged.is_live <> judged.is_intended
    having bool_and(judged.is_explained);
end;
$$;

-- The strings that the dependents of p_object hold as members of its list p_argument.
-- is_current: the holder existed when the provider read the object.
-- p_since_no: also return the members of the holders that were changed or removed in this version
-- or later. Null returns none of those.
create or replace function kl_internal.held_members(
    p_origin   kl_internal.reading_origin,
    p_object   kl_internal.compared_object,
    p_argument text,
    p_since_no bigint
)
returns table (member jsonb, is_current boolean)
language plpgsql stable rows 5
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_state_id  constant uuid := p_object.state_id;
    v_id        constant jsonb := nullif(p_object.live -> 'id', '""');
    v_name      constant jsonb := nullif(p_object.live -> 'name', '""');
    -- The words of the object's type, without the provider's name.
    v_words     constant text[]
        := (string_to_array(kl_internal.type_of(v_state_id, p_object.live_id), '_'))[2:];
    v_block     constant text := (
        select kl_internal.config_path(live.address)
        from kl_internal.object_of(v_state_id, p_object.live_id) as live
    );
    v_lists     constant uuid[] := array(
        select list.digest
        from kl_internal.dependency_sets as list
        where list.state_id = v_state_id and v_block = any (list.config_paths)
    );
    -- An apply records the drift that its plan has found when it saves (announce_drift.sql), and
    -- that version may already have removed a holder.
    v_saved_no  constant bigint := case when p_origin.run_id is null then p_origin.version_no end;
begin
    if v_lists = '{}' then
        return;
    end if;
    return query
    with dependents as materialized (
        select
            block.type, coalesce(dependent.provider, block.provider) as provider,
            kl_internal.real_attributes(v_state_id, dependent.id) as attributes,
            dependent.closed_no is null or dependent.closed_no is not distinct from v_saved_no
                as is_current
        from (
            select open.*
            from kl_internal.objects as open
            where open.state_id = v_state_id and open.closed_no is null
                and open.dependencies = any (v_lists)
            union all
            select closed.*
            from kl_internal.objects as closed
            where closed.state_id = v_state_id and closed.closed_no >= least(p_since_no, v_saved_no)
                -- "is true" keeps the planner on the index of closed_no.
                and (closed.dependencies = any (v_lists)) is true
        ) as dependent
        cross join lateral kl_internal.block_of(v_state_id, dependent.block) as block
        -- Search the text first, because most dependents belong to other instances of the block.
        where block.mode = 'managed' and (
            strpos(dependent.body::text, v_id::text) > 0
            or strpos(dependent.body::text, v_name::text) > 0
        )
    )
    select held.value, dependent.is_current
    from dependents as dependent
    cross join kl_internal.members(dependent.attributes) as holding
    cross join jsonb_path_query(holding.value, '$[*] ? (@.type() == "string")') as held (value)
    where strpos(holding.key, left(p_argument, 4)) > 0
        and exists (
            select
            from kl_internal.members(dependent.attributes) as link
            -- The dependent's own ID and name may equal the object's by convention.
            where link.key not in (holding.key, 'id', 'name') and link.value in (v_id, v_name)
                and jsonb_typeof(link.value) = 'string'
                and string_to_array(link.key, '_') && v_words
        )
        and not kl_internal.is_computed(kl_internal.member_schema(
            kl_internal.type_block(v_state_id, dependent.type, dependent.provider), holding.key
        ));
end;
$$;

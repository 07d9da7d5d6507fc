-- Detect provider addresses that keep OpenTofu from reading a state. A state operation, such as a
-- move or a rollback, is refused if it would create one. A client's upload or apply is stored
-- anyway, because the infrastructure has already changed.

-- Why these provider addresses are invalid for the instances of one resource; null if valid.
create or replace function kl_internal.provider_problem(p_providers text[])
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when count(p.lone_key) > 0
            then format('an instance under %s, which has a key but no alias', min(p.lone_key))
        when count(distinct p.address) > 1 then format(
            'instances under %s; all instances of a resource need the same provider',
            string_agg(distinct p.address, ' and ')
        )
    end
    from (
        select
            -- Strip the provider's for_each key, the only part that may differ between instances.
            regexp_replace(a.provider, '(provider\["[^"]*"\]\.[^.\[]+)\[.*\]$', '\1') as address,
            substring(a.provider from '^.*provider\["[^"]*"\]\[.*$') as lone_key
        from unnest(p_providers) as a (provider)
    ) as p;
$$;

-- Check that each resource with rows in staged_objects will have valid provider addresses after the
-- write. p_closed: the IDs of the objects that the write replaces or deletes. Raises: KL001.
create or replace function kl_internal.require_one_provider(p_state_id uuid, p_closed bigint[])
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_resource  text;
    v_providers text[];
begin
    with staged as materialized (
        select distinct
            kl_internal.block_address(b.module, b.mode, b.type, b.name) as resource,
            coalesce(s.provider, b.provider) as provider
        from kl_internal.staged_objects as s
        join kl_internal.blocks as b on b.state_id = p_state_id and b.digest = s.block
        where s.xact = pg_current_xact_id()
    )
    select a.resource, array_agg(distinct a.provider) into v_resource, v_providers
    from (
        select s.resource, s.provider from staged as s
        union all
        select r.name, coalesce(o.provider, b.provider)
        from kl_internal.objects_below(p_state_id, array(select s.resource from staged as s)) as r
        join kl_internal.objects as o on o.state_id = p_state_id and o.id = r.id
        join kl_internal.blocks as b on b.state_id = o.state_id and b.digest = o.block
        where o.id not in (select unnest(p_closed))
    ) as a
    group by a.resource
    having kl_internal.provider_problem(array_agg(distinct a.provider)) is not null
    limit 1;
    if found then
        raise exception using
            errcode = 'KL001',
            message = format(
                '%s would have %s', v_resource, kl_internal.provider_problem(v_providers)
            ),
            detail = json_build_object('address', v_resource, 'providers', v_providers);
    end if;
end;
$$;

-- The resources that keep OpenTofu from reading a state, and the command that repairs each.
create or replace function kl_internal.unreadable_resources(p_state_id uuid)
returns table (version_no bigint, address text, deposed_key text, problem text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        r.opened_no, b.address, null,
        format('OpenTofu cannot read the state, because of %s; ', r.problem) || case
            when v.before_no = 0
                then 'run "kl state pull", correct the document, then run "kl state push"'
            else format(
                'a rollback changes only the state; to repair it: kl rollback -state %s -to v%s %s',
                kl_internal.shell_word(kl_internal.short_name(s)), v.before_no, (
                    select string_agg(kl_internal.shell_word(a.address), ' ')
                    from (
                        select b.address
                        union
                        -- "tofu state mv" can put instances with different providers into one
                        -- resource. Add the old addresses of the moved objects, found by their
                        -- identical JSON, so that the rollback restores them.
                        select c.address
                        from kl_internal.objects as c
                        join kl_internal.objects as n
                            on n.state_id = c.state_id and n.block = r.block
                            and n.opened_no = c.closed_no and n.closed_no is null
                            and n.body::text = c.body::text
                        where c.state_id = p_state_id and c.closed_no > v.before_no
                            and not c.path <@ kl_internal.range_below(
                                kl_internal.address_path(b.address)
                            )
                    ) as a
                )
            )
        end
    from (
        select
            o.block, max(o.opened_no) as opened_no,
            kl_internal.provider_problem(array_agg(distinct o.provider)) as problem
        from kl_internal.objects as o
        where o.state_id = p_state_id and o.closed_no is null and o.provider is not null
        group by o.block
    ) as r
    join kl_internal.states as s on s.id = p_state_id
    cross join lateral (
        select kl_internal.block_address(b.module, b.mode, b.type, b.name)
        from kl_internal.block_of(p_state_id, r.block) as b
    ) as b (address)
    cross join lateral kl_internal.version_before_change(p_state_id, r.opened_no) as v (before_no)
    where r.problem is not null;
$$;

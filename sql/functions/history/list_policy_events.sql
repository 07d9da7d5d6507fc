-- A refused apply saves no version, and an apply that overrides a policy may save none. So neither
-- is a row of kl.activity. locks/enforced_policies.sql records these events.

create or replace function kl.list_policy_events(
    p_prefix text default '',
    p_author text default null,
    p_since  timestamptz default null,
    p_until  timestamptz default null,
    p_limit  integer default 100
)
returns table (
    state_id    uuid,
    short_name  text,
    occurred_at timestamptz,
    kind        text,
    author      text,
    policies    text[],
    apply_id    uuid
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    perform kl_internal.require_permission('state:view');
    if (p_limit >= 0) is not true then
        raise exception using
            errcode = 'KL001', detail = '{}', message = 'the limit must be 0 or more';
    end if;
    return query
    with searched as materialized (
        select environment.state_prefix, place.prefixes
        from kl_internal.searched_places(coalesce(p_prefix, '')) as place
        join kl_internal.named_environments as environment on environment.id = place.environment_id
    )
    select
        event.state_id, event.short_name, event.occurred_at, event.kind, named.author,
        array(select jsonb_array_elements_text(event.detail -> 'policies')),
        (event.detail ->> 'apply_id')::uuid
    from kl.events as event
    -- Earlier releases recorded only the actor.
    cross join lateral coalesce(event.detail ->> 'author', event.actor) as named (author)
    where event.kind in ('refuse_apply', 'override_policy')
        and event.occurred_at >= coalesce(p_since, '-infinity')
        and event.occurred_at < coalesce(p_until, 'infinity')
        and named.author = coalesce(p_author, named.author)
        and exists (
            select
            from searched
            where event.short_name = searched.state_prefix || event.state_name
                and kl_internal.ended_name(event.state_name) ^@ any (searched.prefixes)
        )
    order by event.occurred_at desc
    limit p_limit;
end;
$$;

comment on function kl.list_policy_events(text, text, timestamptz, timestamptz, integer) is
'List the latest applies that an enforced policy refused, or that overrode one, newest first.

kind: refuse_apply or override_policy. author: as in kl.activity. apply_id: the run in kl.apply_runs
that overrode the policies, or whose plan has not passed them. It is null if the server refused an
apply that kl had not checked. The arguments are those of kl.list_activity.
Raises: KL001, KL101, KL102.
Tags: analysts, report.';

-- A grant for one slice is ignored unless a function passes that slice to the permission check. A
-- function that does so must neither read nor change anything outside the slice. Views ignore such
-- grants.

create or replace function kl.slice_access(p_state text, p_slice text)
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place  record;
    v_detail jsonb;
begin
    begin
        v_place := kl_internal.find_place(p_state, 'state:read', p_slice);
    exception when sqlstate 'KL102' then
        get stacked diagnostics v_detail = pg_exception_detail;
        if v_detail ? 'permission' then
            raise;
        end if;
        raise exception using
            errcode = 'KL102', detail = v_detail || '{"permission": "state:read"}',
            message = sqlerrm || '; the permission state:read is needed to read its resources';
    end;
    return json_build_object(
        'limited', exists (
            select
            from unnest('{state:read,state:write}'::text[]) as p (name)
            where kl_internal.may(p.name, v_place.environment_id, v_place.name, p_slice)
                and not kl_internal.may(p.name, v_place.environment_id, v_place.name)
        ),
        'locks', array(
            select json_build_object(
                'lock_id', r.holder, 'who', r.info ->> 'Who', 'slice', r.slice, 'apply_id', a.id,
                'addresses', array(
                    select h.address from kl_internal.held_scopes(r.writes, '{}') as h
                ),
                'age_seconds', extract(epoch from now() - r.created_at)::bigint
            )
            from kl_internal.states as s
            join kl_internal.reservations as r on r.state_id = s.id
            left join kl_internal.apply_runs as a
                on a.state_id = r.state_id and a.slice = r.slice and a.lock_id = r.holder
                    and a.awaits_finish
            where s.environment_id = v_place.environment_id and s.name = v_place.name
                and s.deleted_at is null and r.slice = p_slice and not r.waits
            order by r.created_at
        ),
        'apply_refusal', (
            select kl_internal.whole_address_refusal(state.id, p_slice)
            from kl_internal.states as state
            where state.environment_id = v_place.environment_id and state.name = v_place.name
                and state.deleted_at is null
        )
    );
end;
$$;

comment on function kl.slice_access(text, text) is
'Show whether the caller''s token is limited to a slice, and the active locks of that slice.

The locks are included because a token for a slice cannot read them with kl.state_status.
apply_refusal: why this address takes no apply, if it is the whole of a state with slices.
The caller needs state:read for exactly this slice, or for
the whole state if p_slice is "".
Raises: KL001, KL101, KL102, KL206, KL310.
Tags: private.';

-- Raise KL102, saying that the caller is limited to p_slice. Does nothing if p_slice is null.
create or replace function kl_internal.refuse_slice_token(p_principal text, p_slice text)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_slice is not null then
        raise exception using
            errcode = 'KL102',
            message = format('%s may use only the slice "%s"', kl_internal.caller_name(), p_slice),
            detail = json_build_object('principal', p_principal, 'slice', p_slice);
    end if;
end;
$$;

-- Whether a state has a permanent slice of this name. A grant never applies to a temporary slice,
-- because any caller that may read the state can create one with any name and scope.
create or replace function kl_internal.has_permanent_slice(
    p_environment_id uuid,
    p_name           text,
    p_slice          text
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.states as s
        join kl_internal.slices as c on c.state_id = s.id
        where s.environment_id = p_environment_id and s.name = p_name and s.deleted_at is null
            and c.name = p_slice and c.permanent
    );
$$;

-- Raise KL308 if a token that is limited to a slice adds an instance to a resource that has
-- instances outside the slice, or that another slice owns. When a write through a slice creates an
-- instance, the whole resource joins the slice, so the token could take over another team's
-- resource. p_made has the addresses of the resources that would join.
create or replace function kl_internal.refuse_takeover(
    p_state_id uuid,
    p_slice    kl_internal.slice_paths,
    p_made     text[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_made <> '{}' and exists (
        select
        from kl_internal.states as s
        where s.id = p_state_id and not kl_internal.may('finish', s.environment_id, s.name)
    ) then
        perform kl_internal.refuse_taken(p_state_id, array(
            select m.address
            from unnest(p_made) as m (address)
            cross join lateral kl_internal.instance_paths(p_state_id, array[m.address]) as i (paths)
            where i.paths && p_slice.taken or exists (
                select from kl_internal.open_objects(p_state_id, i.paths - p_slice.writes)
            )
        ));
    end if;
end;
$$;

-- A state departs from Kilolock in one of two ways, and a slice in the first:
--
-- 1. terraform init -migrate-state takes it as its source. Only the lock shows that, and Terraform
--    locks before it asks the user or copies anything, so a departure is likely but not proven.
-- 2. kl migrate to writes it to the file that it was imported from. An export to any other place
--    may be a backup, and does not count.
--
-- The state stays in Kilolock either way. It may then be replaced by a migration back
-- (imports/refuse_old_copy.sql), and may be a mere leftover (references/hidden_object_users.sql).
-- After the second way, which is proven, it also refuses applies.

create or replace view kl.departed_states
with (security_barrier)
as
select
    state.id as state_id, state.name as state_name,
    environment.state_prefix || state.name as short_name,
    departure.slice, departure.departed_at, departure.addresses
from kl_internal.visible_states as state
join kl_internal.named_environments as environment on environment.id = state.environment_id
cross join lateral kl_internal.unwritten_departures(state.id) as departure;

comment on view kl.departed_states is
'One row for each state or slice that was migrated elsewhere, and is probably a leftover.

Only refreshes have written it since. short_name: the name that commands accept. slice, addresses:
the slice and its objects; null for a whole state. departed_at: when terraform init -migrate-state
last locked it as its source, even if the copy then failed or was declined, or when kl migrate to
wrote it back to the file that it was imported from.';

create or replace function kl.record_export(p_state text, p_location text, p_serial numeric)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state constant kl_internal.states := kl_internal.find_state(p_state, 'state:write');
begin
    perform kl_internal.record_event(v_state.id, 'export', json_build_object(
        'location', p_location,
        'serial', p_serial,
        -- A mirror has never arrived. If the serial has changed since, the file lacks a write.
        'is_departure', coalesce(
            v_state.origin = p_location and not kl_internal.is_mirrored(v_state.id)
                and (kl_internal.current_version(v_state.id)).serial = p_serial,
            false
        )
    ));
end;
$$;

comment on function kl.record_export(text, text, numeric) is
'Record that kl migrate to has written a state to another backend.

p_location: the file''s URL or path. p_serial: the serial that it has. If the state was imported
from that file, and is no mirror, it then appears in kl.departed_states, and refuses applies.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

-- Return why a state refuses applies, or null if it accepts them. An apply from an outdated
-- checkout would create objects that the exported file lacks.
--
-- Only the state's return ends the refusal. A refresh or a repair in that outdated checkout, such
-- as terraform import, does not. A state that returns unchanged gets no new version, so the
-- commands that bring it back count, too.
create or replace function kl_internal.departure_refusal(p_state_id uuid)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_export kl_internal.events%rowtype;
begin
    select event.* into v_export
    from kl_internal.events as event
    where event.state_id = p_state_id and event.kind = 'export'
        and event.detail -> 'is_departure' = 'true'
    order by event.occurred_at desc
    limit 1;
    if not found then
        return null;
    elsif exists (
        select
        from kl_internal.events as event
        where event.state_id = p_state_id and event.id > v_export.id and (
            event.kind = 'switch'
            or event.kind = 'lock'
                and event.detail #>> '{lock,Operation}'
                    in ('state-push', 'migration destination state')
        )
    ) then
        return null;
    elsif exists (
        select
        from kl_internal.state_versions as version
        where version.state_id = p_state_id and version.created_at > v_export.occurred_at and (
            -- A stored apply shows that the state is still in use here.
            version.source in ('import', 'apply')
            -- Without a lock, a push looks like any other write of Terraform.
            or version.source = 'http_backend' and version.operation is null
        )
    ) then
        return null;
    end if;
    return format(
        'kl migrate to has moved this state to %s; update your checkout, and run: terraform init'
            ' -reconfigure. To use Kilolock again instead, download that file, and run: terraform'
            ' state push FILE',
        v_export.detail ->> 'location'
    );
end;
$$;

-- The rows of kl.departed_states for one state.
create or replace function kl_internal.unwritten_departures(p_state_id uuid)
returns table (slice text, departed_at timestamptz, addresses text[])
language plpgsql stable rows 1 security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
as $$
declare
    v_of_state constant timestamptz := kl_internal.last_departure(p_state_id, '');
    v_paths    kl_internal.paths;
begin
    if v_of_state is not null
        and ((kl_internal.last_write(p_state_id)).created_at > v_of_state) is not true
    then
        return query select null, v_of_state, null::text[];
    end if;

    for slice, departed_at in
        select part.name, kl_internal.last_departure(p_state_id, part.name)
        from kl_internal.slices as part
        where part.state_id = p_state_id and part.permanent
    loop
        continue when departed_at is null or departed_at = v_of_state;  -- not the slice's own
        v_paths := (kl_internal.find_slice(p_state_id, slice)).writes;
        continue when (kl_internal.last_own_write(p_state_id, v_paths)).created_at > departed_at;
        addresses := array(
            select object.address from kl_internal.open_objects(p_state_id, v_paths) as object
        );
        return next;
    end loop;
end;
$$;

-- When a state, or its slice p_slice, last departed. Null if it never has.
create or replace function kl_internal.last_departure(p_state_id uuid, p_slice text)
returns timestamptz
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select greatest(
        (
            select max(event.occurred_at)
            from kl_internal.events as event
            where event.state_id = p_state_id and event.kind = 'lock'
                and event.detail #>> '{lock,Operation}' = 'migration source state'
                and coalesce(event.detail ->> 'slice', '') in ('', p_slice)
        ),
        (
            select max(event.occurred_at)
            from kl_internal.events as event
            where event.state_id = p_state_id and event.kind = 'export'
                and event.detail -> 'is_departure' = 'true'
        )
    );
$$;

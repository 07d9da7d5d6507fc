-- The rule: if a client of the state engine protocol names a permanent slice, that slice must
-- exist, and the client's run may reserve only the slice's addresses for writing. Otherwise an
-- object that the run creates would belong to "rest": the next plan of the slice would create it
-- again, and the next plan of "rest" would destroy it.
--
-- The run keeps the slice (apply_runs.root_slice), so later requests need not name it. Addresses
-- are checked when they are reserved. By the time of the commit the cloud has changed, so the
-- commit stands even if the slice has been deleted since. Only outputs, which are not reserved, are
-- checked then.
--
-- Example: the slice net has module.net, and a run names it.
--
--     request                             result
--     reserve module.net.a.new to write   granted
--     reserve a.db to read                granted
--     reserve a.db, or *, to write        refused
--     commit a new output                 stored, and net claims it
--     commit a change of another output   refused

-- Check that p_slice is a permanent slice of the state, or '' for the whole state. Raises: KL205.
create or replace function kl_internal.require_permanent_slice(p_state_id uuid, p_slice text)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_slice <> '' and not (kl_internal.require_slice(p_state_id, p_slice)).permanent then
        raise exception using
            errcode = 'KL205', detail = json_build_object('slice', p_slice),
            message = format(
                'slice "%s" serves only one scoped plan; name a permanent slice, or none', p_slice
            );
    end if;
end;
$$;

-- Limit a run to the slice that a request names, and return the run. p_slice is '' if the request
-- names none. The caller has locked the state's row. Raises: KL001, KL205, KL308.
create or replace function kl_internal.limit_run_to_slice(
    p_run   kl_internal.apply_runs,
    p_slice text
)
returns kl_internal.apply_runs
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if coalesce(p_slice, '') = '' or p_slice = p_run.root_slice then
        return p_run;
    end if;
    perform kl_internal.require_permanent_slice(p_run.state_id, p_slice);
    if p_run.root_slice is not null or p_run.lane is not null then
        raise exception using
            errcode = 'KL001',
            message = format('apply run %s is not for the slice "%s"', p_run.id, p_slice),
            detail = json_build_object('pointer', '/apply_id');
    end if;

    -- Check what the run has reserved before it named the slice.
    p_run.root_slice := p_slice;
    perform kl_internal.require_inside_slice(p_run, array(
        select case scope.address when '*' then '' else scope.address end
        from kl_internal.reservations as held
        cross join lateral kl_internal.held_scopes(
            held.writes - kl_internal.native_lock_path(p_run.id), '{}'
        ) as scope
        where held.state_id = p_run.state_id and held.holder = p_run.id::text and not held.waits
    ));
    update kl_internal.apply_runs as run
    set root_slice = p_slice
    where run.state_id = p_run.state_id and run.id = p_run.id;
    return p_run;
end;
$$;

-- If a run is limited to a slice, check that the slice has each of p_addresses, with all that is
-- below it. The address '' is the whole state. Raises: KL205, KL308.
create or replace function kl_internal.require_inside_slice(
    p_run       kl_internal.apply_runs,
    p_addresses text[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_outside text[];
begin
    if coalesce(p_run.root_slice, '') = '' then
        return;
    end if;
    perform kl_internal.require_permanent_slice(p_run.state_id, p_run.root_slice);
    v_outside := array(
        select distinct case given.address when '' then '*' else given.address end
        from kl_internal.slice_owners(p_run.state_id) as owner
        cross join unnest(p_addresses) as given (address)
        where owner.slice = p_run.root_slice
            and not owner.paths @> kl_internal.range_below(kl_internal.config_path(given.address))
        order by 1
    );
    if v_outside <> '{}' then
        raise exception using
            errcode = 'KL308',
            message = format(
                'the slice "%s" does not contain %s; write only addresses of the slice, or extend '
                    'it first: kl slice add',
                p_run.root_slice, kl_internal.name_some(v_outside)
            ),
            detail = json_build_object('slice', p_run.root_slice, 'addresses', v_outside[:100]);
    end if;
end;
$$;

-- Check that a commit changes no output of another slice than the run's. Returns the addresses of
-- the new outputs that the run's slice must claim. Call it before the version is written.
-- p_closed: the IDs of the objects that the commit replaces or deletes. Raises: KL308.
create or replace function kl_internal.check_slice_outputs(
    p_run    kl_internal.apply_runs,
    p_closed bigint[]
)
returns text[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_unowned text[];
    v_foreign text[];
begin
    if coalesce(p_run.root_slice, '') = '' then
        return '{}';
    end if;
    with owners as materialized (
        select owner.* from kl_internal.slice_owners(p_run.state_id) as owner
    ),
    written as (
        select staged.address, staged.digest
        from kl_internal.staged_objects as staged
        where staged.xact = pg_current_xact_id() and starts_with(staged.address, 'output.')
    ),
    replaced as (
        select object.address
        from unnest(p_closed) as closed (id)
        cross join lateral kl_internal.object_of(p_run.state_id, closed.id) as object
        where starts_with(object.address, 'output.')
    ),
    changed_outside as (
        select touched.address, stored.id is null and owner.slice = 'rest' as is_unowned
        from written
        full join replaced using (address) as touched
        left join lateral kl_internal.open_object(
            p_run.state_id, kl_internal.address_path(touched.address)
        ) as stored on true
        join owners as owner on owner.paths @> kl_internal.address_path(touched.address)
        where written.digest is distinct from stored.digest and owner.slice <> p_run.root_slice
            -- If the run's slice has been deleted, the outputs belong to "rest", like its objects.
            and p_run.root_slice in (select owners.slice from owners)
    )
    select
        array(select output.address from changed_outside as output where output.is_unowned),
        array(select output.address from changed_outside as output where not output.is_unowned)
    into v_unowned, v_foreign;

    if v_foreign <> '{}' then
        raise exception using
            errcode = 'KL308',
            message = format(
                'the slice "%s" does not contain %s; leave the outputs of other slices as they '
                    'are, and commit again',
                p_run.root_slice, kl_internal.name_some(v_foreign)
            ),
            detail = json_build_object('slice', p_run.root_slice, 'addresses', v_foreign[:100]);
    end if;
    return v_unowned;
end;
$$;

-- Add the outputs that check_slice_outputs has returned to the run's slice, as an upload would.
-- Call it after the version is written.
create or replace function kl_internal.claim_outputs(
    p_run     kl_internal.apply_runs,
    p_outputs text[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_outputs <> '{}' then
        perform kl_internal.store_serials(p_run.state_id, array[p_run.root_slice, 'rest']);
        perform kl_internal.claim_for_upload(p_run.state_id, p_run.root_slice, null, p_outputs);
    end if;
end;
$$;

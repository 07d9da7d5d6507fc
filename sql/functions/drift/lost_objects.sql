-- The rule: a provider's "gone" can be false, as when it takes an outage for a deletion. So while
-- its "deleted" finding is open, every refresh reads a removed object again. Such an object is
-- "lost". If the provider finds it, the refresh restores it, unless it may be another object.
--
-- Terraform destroys a restored object that the configuration no longer has. So a refresh must
-- never adopt a namesake, or an object that another address manages.
--
--     the provider finds                                        result
--     the old unique ID                                         restored
--     another unique ID, creation time, account or region       stays removed
--     no unique ID, and no apply has run since the removal      restored
--     no unique ID, after an apply                              stays removed
--
-- The apply matters because it may have dropped the object's block or key. The name is then free
-- for anyone to use. Nothing is restored after a state rm or state mv either: it has missed the
-- lost object, whose block or module may now be gone, or have another name.

-- The objects in p_paths that refreshes up to p_version_no have removed, whose finding is open, and
-- whose address has been vacant since. A mirror has kl_internal.removed_imports instead, because
-- the state in the old backend still has them. Inlined.
create or replace function kl_internal.lost_objects(
    p_state_id   uuid,
    p_version_no bigint,
    p_paths      kl_internal.paths
)
returns setof kl_internal.objects
language sql stable rows 2
as $$
    select lost.*
    from kl_internal.drift as finding
    cross join lateral kl_internal.object_of(p_state_id, finding.before_id) as lost
    cross join lateral kl_internal.version_of(p_state_id, lost.closed_no) as removal
    where finding.state_id = p_state_id and finding.settled_at is null
        and finding.kind = 'deleted' and finding.after_id is null and finding.path = lost.path
        and p_paths @> lost.path and removal.source = 'refresh' and lost.closed_no <= p_version_no
        and not kl_internal.is_mirrored(removal.state_id)
        and not exists (
            select
            from kl_internal.objects_ever_at(p_state_id, array[lost.path]) as later
            where later.opened_no >= lost.closed_no
        );
$$;

-- Return the IDs of the lost objects to restore, and delete the others from staged_objects.
-- p_found: the lost objects that their providers have found. They are staged if they have changed.
-- p_blocks: the resource blocks of the root module, or null. A dropped block needs no apply to give
-- up its name, so an object without a unique ID returns only to an existing block.
-- p_has_failed: the refresh writes no version. It then restores nothing, and must not end the
-- findings, without which no later refresh would read these objects.
create or replace function kl_internal.choose_returned(
    p_run        kl_internal.refresh_runs,
    p_paths      kl_internal.paths,
    p_found      bigint[],
    p_blocks     jsonb,
    p_has_failed boolean
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_lost     kl_internal.objects;
    v_body     json;
    v_returned bigint[] := '{}';
begin
    for v_lost in
        select lost.*
        from kl_internal.lost_objects(p_run.state_id, p_run.from_no, p_paths) as lost
        where lost.id in (select unnest(p_found))
    loop
        select staged.body into v_body
        from kl_internal.staged_objects as staged
        where staged.xact = pg_current_xact_id()
            and kl_internal.object_path(staged.address, staged.deposed) = v_lost.path;
        if not p_has_failed
            and not kl_internal.has_later_repair(v_lost)
            and kl_internal.is_lost_object(v_lost, coalesce(v_body, v_lost.body))
            and (
                (p_blocks ? kl_internal.without_keys(v_lost.address)) is not false
                or exists (
                    select
                    from kl_internal.object_identity(p_run.state_id, v_lost.id) as identity
                    where identity.unique_id is not null
                )
            )
            and kl_internal.fits_its_resource(v_lost)
            and not kl_internal.has_other_manager(v_lost)
        then
            v_returned := v_returned || v_lost.id;
        else
            delete from kl_internal.staged_objects as staged
            where staged.xact = pg_current_xact_id()
                and kl_internal.object_path(staged.address, staged.deposed) = v_lost.path;
        end if;
    end loop;
    return v_returned;
end;
$$;

-- Whether the object that a provider has returned (p_body) is the lost one, by the table above.
create or replace function kl_internal.is_lost_object(p_lost kl_internal.objects, p_body json)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when kl_internal.arn_places_differ(lost.arn, live.attributes ->> 'arn') then false
        when lost.creation_mark <> kl_internal.creation_mark(block.type, live.attributes) then false
        when lost.unique_id is not null
            then (lost.unique_id = kl_internal.unique_id(block.type, live.attributes)) is true
        else (kl_internal.last_apply_at(p_lost.state_id) > removal.created_at) is not true
            -- An apply with -lock=false leaves only its version.
            and not exists (
                select
                from kl_internal.state_versions as later
                where later.state_id = p_lost.state_id and later.version_no > p_lost.closed_no
                    and (
                        later.source = 'apply'
                        or later.source = 'http_backend' and later.operation is null
                    )
            )
    end
    from kl_internal.object_identity(p_lost.state_id, p_lost.id) as lost
    cross join kl_internal.block_of(p_lost.state_id, p_lost.block) as block
    cross join kl_internal.version_of(p_lost.state_id, p_lost.closed_no) as removal
    cross join (select kl_internal.projected(p_body) -> 'attributes') as live (attributes);
$$;

-- Whether objects were removed from the state, or moved, by hand after the removal of a lost one.
create or replace function kl_internal.has_later_repair(p_lost kl_internal.objects)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.state_versions as later
        where later.state_id = p_lost.state_id and later.version_no > p_lost.closed_no
            and (later.source in ('remove', 'move') or later.operation in ('state-rm', 'state-mv'))
    );
$$;

-- Whether the other instances of a lost object's resource still have its provider. OpenTofu cannot
-- read a state in which they differ.
create or replace function kl_internal.fits_its_resource(p_lost kl_internal.objects)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.provider_problem(coalesce(p_lost.provider, own.provider) || array(
        select distinct coalesce(sibling.provider, block.provider)
        from kl_internal.objects_below(
            p_lost.state_id,
            array[kl_internal.block_address(own.module, own.mode, own.type, own.name)]
        ) as below
        cross join lateral kl_internal.object_of(p_lost.state_id, below.id) as sibling
        cross join lateral kl_internal.block_of(p_lost.state_id, sibling.block) as block
    )) is null
    from kl_internal.block_of(p_lost.state_id, p_lost.block) as own;
$$;

-- Whether a current object of any state in the environment may be the same real object. Without
-- unique IDs, an equal name counts only if that object has changed since the lost one was last
-- seen, because staging and production use the same names all the time.
create or replace function kl_internal.has_other_manager(p_lost kl_internal.objects)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    select exists (
        select
        from kl_internal.object_identity(p_lost.state_id, p_lost.id) as lost
        cross join kl_internal.watched_findings(p_lost.state_id, p_lost.path) as finding
        join kl_internal.states as own on own.id = p_lost.state_id
        join kl_internal.states as state
            on state.environment_id = own.environment_id and state.deleted_at is null
        join kl_internal.blocks as block on block.state_id = state.id
            -- This only saves time. The kind of a manifest is not known before it is parsed.
            and (block.mode || '.' || kl_internal.object_kind(block.type) <> lost.kind) is not true
        join kl_internal.objects as object
            on object.state_id = state.id and object.block = block.digest
            and object.closed_no is null
        cross join lateral kl_internal.object_identity(object.state_id, object.id) as other
        where finding.kind = 'deleted' and other.kind = lost.kind and coalesce(
            other.unique_id = lost.unique_id,
            (other.object_id, other.parent) = (lost.object_id, lost.parent)
                and (other.arn <> lost.arn) is not true
                and (other.changed_at < finding.found_at) is not true
        )
    );
$$;

-- Reopen the findings that ended only because the objects p_returned were removed. The objects have
-- stored their drifted values, so no read would find that drift again.
create or replace function kl_internal.reopen_findings(p_state_id uuid, p_returned bigint[])
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    update kl_internal.drift as finding
    set settled_no = null, settled_by = nullif(finding.settled_by, 'refresh'),
        -- An accepted finding stays accepted.
        settled_at = case when finding.settled_by <> 'refresh' then finding.settled_at end
    from unnest(p_returned) as given (id)
    cross join lateral kl_internal.object_of(p_state_id, given.id) as lost
    where finding.state_id = p_state_id and finding.path = lost.path
        and finding.settled_at is not null and finding.settled_no = lost.closed_no
        and finding.argument <> '';
$$;

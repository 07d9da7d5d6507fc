create or replace function kl.write_state(
    p_state             text,
    p_serial            numeric,
    p_lineage           text,
    p_terraform_version text,
    p_rest              json,
    p_digests           uuid[],
    p_source            text default 'http_backend',
    p_slice             text default '',
    p_lock_id           text default null,
    p_force             boolean default false,
    p_apply_id          text default null
)
returns table (outcome text, version_id uuid, version_no bigint, serial numeric)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   kl_internal.states%rowtype := kl_internal.lock_state_row(
        p_state, true, 'finish', p_slice
    );
    v_head    kl_internal.document_head := kl_internal.new_document_head(
        p_serial => p_serial,
        p_lineage => p_lineage,
        p_terraform_version => p_terraform_version,
        p_rest => p_rest
    );
    v_lock    kl_internal.reservations%rowtype;
    v_run_id  text;
    v_stored  json;
    v_slice   kl_internal.slice_paths;
    v_changes kl_internal.document_changes;
    v_version kl_internal.state_versions%rowtype;
begin
    perform kl_internal.require_own_lock(v_state.id, p_lock_id);
    if p_digests is null and p_slice <> '' then
        raise exception using
            errcode = 'KL002', message = 'a slice cannot be encrypted by its client', detail = '{}';
    end if;
    -- Refuse to replace the whole state with the document of a scoped plan's temporary slice.
    if p_slice = '' and exists (
        select from kl_internal.slices as s
        where s.state_id = v_state.id and s.lineage = p_lineage and not s.permanent
    ) then
        raise exception using
            errcode = 'KL308', detail = '{}',
            message = 'this document has only a part of the state; to save the results of an '
                'interrupted scoped apply, run in its root module: kl recover';
    end if;
    v_lock := kl_internal.find_write_lock(v_state, p_slice, p_lock_id);
    v_run_id := case
        when p_source <> 'http_backend' then v_lock.holder
        else kl_internal.claim_write(
            v_state.id, p_slice, v_lock.holder, kl_internal.uuid_or_null(p_apply_id)
        )
    end;
    if p_source = 'apply' then
        -- Only an administrator may pass the source "apply" explicitly, because a version with that
        -- source can close drift findings.
        perform kl_internal.find_place(p_state, 'admin');
    elsif p_source = 'http_backend' and v_lock.info ->> 'Operation' = 'OperationTypeApply' then
        p_source := 'apply';
    end if;
    -- Store the document's new resource blocks before find_slice runs, because the address ranges
    -- that it computes for the slice must cover those blocks, too.
    perform kl_internal.keep_shared(v_state.id);
    v_slice := kl_internal.find_slice(v_state.id, p_slice);
    v_changes := kl_internal.find_changes(v_state.id, v_slice, p_digests, p_slice, v_run_id);
    if p_slice <> '' then
        v_stored := (kl_internal.current_version(v_state.id)).rest;
        v_head.rest := kl_internal.merge_check_results(v_stored, p_rest, v_slice.writes);
        if not (kl_internal.require_slice(v_state.id, p_slice)).permanent then
            -- The last save of an apply may report a failure although it changes no object.
            v_head.rest := kl_internal.merge_check_results(
                v_head.rest,
                kl_internal.partial_check_results(v_stored, p_rest, v_state.id, v_slice.writes)
            );
            if v_changes.differ then
                v_head.rest := kl_internal.expire_check_results(
                    v_head.rest, v_state.id, v_run_id, v_slice.writes
                );
            end if;
        end if;
    end if;

    if v_lock.info ->> 'Operation' = 'migration destination state' and not p_force then
        perform kl_internal.refuse_old_copy(
            v_state, p_slice, v_slice.writes, v_head, p_digests, v_changes.differ
        );
    end if;
    if kl_internal.check_document(
        v_state, p_slice, v_slice, v_lock, v_head, v_changes, p_force, p_source
    ) then
        outcome := 'written';
        v_version := kl_internal.write_version(
            v_state.id,
            kl_internal.new_origin(
                p_source => p_source,
                p_operation => v_lock.info ->> 'Operation',
                p_run_id => v_run_id
            ),
            v_changes.closed, v_slice.writes,
            case
                when p_slice = '' then v_head
                -- Do not pass on the document's serial and lineage. They are the slice's own, and
                -- must not replace the state's.
                else kl_internal.new_document_head(
                    p_lineage => case when v_state.version_no = 0 then gen_random_uuid()::text end,
                    p_terraform_version => p_terraform_version,
                    p_rest => v_head.rest
                )
            end
        );
    else
        outcome := 'unchanged';
        v_version := kl_internal.current_version(v_state.id);
    end if;
    if p_slice <> '' then
        perform kl_internal.update_slice(
            v_state.id, p_slice, v_lock, v_head, v_changes,
            case when outcome = 'written' then v_version.version_no end
        );
    end if;
    version_id := v_version.id;
    version_no := v_version.version_no;
    serial := v_version.serial;
    return next;
end;
$$;

comment on function kl.write_state(
    text, numeric, text, text, json, uuid[], text, text, text, boolean, text
) is
'Store a state document as the next version of a state, or of a slice of it.

The state or slice then has the objects whose digests are in p_digests, and no others. First stage
those that kl.missing_objects returns, in the same transaction. Without p_lock_id no other client
may hold a lock. outcome is "written", or "unchanged" if the document changes nothing, as in a
retry. p_rest: the document''s other top-level fields, such as check_results. p_digests is null if
the client encrypted the document. p_source: the kind of write, as in kl.state_versions. p_force:
accept an old serial or, for a whole state, another lineage. Under the lock of terraform init
-migrate-state, a copy that lacks the state''s own writes is refused, and so is another state''s
document. p_apply_id: as for kl.lock_state.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL205, KL206, KL302, KL303, KL304, KL307,
KL308, KL310.
Tags: private, direct.';

create or replace function kl.missing_objects(
    p_state   text,
    p_digests uuid[],
    p_slice   text default ''
)
returns uuid[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place   record := kl_internal.find_place(p_state, 'finish', p_slice);
    v_state_id uuid := (
        select s.id
        from kl_internal.states as s
        where s.environment_id = v_place.environment_id and s.name = v_place.name
            and s.deleted_at is null and s.version_no > 0
    );
    v_slice   kl_internal.slice_paths;
begin
    if v_state_id is null then
        return null;
    end if;
    v_slice := kl_internal.find_slice(v_state_id, p_slice);
    return (
        kl_internal.compare_objects(
            v_state_id, v_slice.writes + v_slice.reads + v_slice.seen, p_digests
        )
    ).missing;
end;
$$;

comment on function kl.missing_objects(text, uuid[], text) is
'Find the objects of a document that a state does not have yet. Only those need to be stored.

Returns their digests. Returns null if the state does not exist yet, so that all objects are
missing.
Raises: KL001, KL002, KL101, KL102, KL205, KL206, KL310.
Tags: private, direct.';

-- Return the reservation of the lock p_lock_id, or a row of nulls if p_lock_id is null. Unless the
-- client has a write lock, check that no other client has reserved the addresses that the write may
-- change. If kl.actor is not set, set it to the lock's "Who". Raises: KL303, KL304.
create or replace function kl_internal.find_write_lock(
    p_state   kl_internal.states,
    p_slice   text,
    p_lock_id text
)
returns kl_internal.reservations
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_lock kl_internal.reservations%rowtype;
begin
    if p_lock_id is not null then
        select r.* into v_lock
        from kl_internal.reservations as r
        where r.state_id = p_state.id and r.holder = p_lock_id and r.slice = p_slice
            and not r.waits;
        if not found then
            perform kl_internal.raise_lock_mismatch(p_state.id, p_slice, p_lock_id);
        end if;
        perform set_config('kl.actor', v_lock.info ->> 'Who', true)
        where coalesce(current_setting('kl.actor', true), '') = '';
    end if;
    -- A client without a lock, or with the read lock of "terraform plan", may write only if no
    -- other client has reserved these paths, even for reading.
    if v_lock.writes is null or v_lock.writes = '{}' then
        perform kl_internal.require_free(
            p_state.id, (kl_internal.lock_paths(p_state.id, p_slice)).writes,
            coalesce(p_lock_id, ''), p_slice
        );
    end if;
    return v_lock;
end;
$$;

-- Check an uploaded document. Return true if it must be written, and false if it changes nothing.
-- p_head has its serial, lineage and other top-level fields. p_changes is the result of
-- find_changes, and p_paths has the slice's address ranges.
-- Raises: KL302 (the document is stale), KL308.
create or replace function kl_internal.check_document(
    p_state   kl_internal.states,
    p_slice   text,
    p_paths   kl_internal.slice_paths,
    p_lock    kl_internal.reservations,
    p_head    kl_internal.document_head,
    p_changes kl_internal.document_changes,
    p_force   boolean,
    p_source  text default 'http_backend'
)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_current   kl_internal.state_versions%rowtype := kl_internal.current_version(p_state.id);
    v_seen      record := kl_internal.slice_head(p_state.id, p_state.version_no, p_slice);
    v_operation text := p_lock.info ->> 'Operation';
    v_related   boolean := v_seen.lineage in ('', p_head.lineage);
    v_differs   boolean := p_changes.differ
        or v_current.rest::text is distinct from p_head.rest::text
        or p_slice = '' and v_current.terraform_version is distinct from p_head.terraform_version;
    v_reason    text;
begin
    if p_slice <> '' and p_lock.holder is not null then
        -- Compare with the serial stored in the table slices, not with the one that slice_head
        -- computes from later changes. The client read the slice under this lock. Since then, the
        -- computed serial can only have risen through objects that other slices created and
        -- removed, which must not make the document stale.
        v_seen.serial := (kl_internal.require_slice(p_state.id, p_slice)).serial;
    end if;
    if p_changes.refused <> '{}'
        and v_operation = any ('{state-rm,state-mv,taint,untaint,state-replace-provider}')
    then
        -- Refuse a state command that edits objects outside the slice. If the edits were only
        -- skipped, Terraform would report success.
        raise exception using
            errcode = 'KL308', detail = json_build_object('addresses', p_changes.refused),
            message = format(
                'slice "%s" may not change %s', p_slice, array_to_string(p_changes.refused, ', ')
            );
    end if;
    if p_state.version_no = 0 then
        return true;
    elsif not v_differs and v_related and (p_slice <> '' or p_head.serial = v_seen.serial) then
        return false;  -- nothing changes, as when a client retries after a lost response
    elsif v_related and p_head.serial > v_seen.serial then
        return true;
    end if;

    v_reason := case
        -- Accept an old serial or another lineage from these commands. Terraform has already
        -- checked both, unless its user forced the command.
        when v_operation = any ('{state-push,migration source state,migration destination state}')
            then v_operation
        when p_force then 'force'
        -- Accept another lineage from a client without a lock, because Terraform sends that only
        -- for a forced push or a migration.
        when p_lock.holder is null and not v_related and p_source = 'http_backend' then 'no lock'
    end;
    if p_slice <> '' then
        -- For a slice, replace the reasons above with these two:
        -- - The write is forced, and the document has the slice's lineage.
        -- - The slice is empty, and the document's lineage is not the enclosing state's.
        v_reason := case
            when p_force and v_related then 'force'
            when p_head.lineage is distinct from v_current.lineage
                and not exists (select from kl_internal.open_objects(p_state.id, p_paths.writes))
                then 'moved in'
        end;
    end if;
    if v_reason is not null then
        perform kl_internal.record_event(p_state.id, 'forced_write', json_build_object(
            'reason', v_reason, 'slice', p_slice, 'serial', p_head.serial,
            'lineage', p_head.lineage,
            'current_serial', v_seen.serial, 'current_lineage', v_seen.lineage
        ));
        return true;
    end if;

    raise exception using
        errcode = 'KL302',
        detail = json_build_object(
            'current_serial', v_seen.serial, 'current_lineage', v_seen.lineage
        ),
        message = case
            when v_related then format(
                'the document has serial %s, the state has serial %s already; ', p_head.serial,
                v_seen.serial
            )
            else format(
                'the document has lineage "%s", the state has "%s"; ', p_head.lineage,
                v_seen.lineage
            )
        end || case
            when p_source = 'import' and (p_slice = '' or v_related)
                then 'to replace it anyway, add -force'
            when v_related then 'plan again'
            else 'check the address of the backend'
        end;
end;
$$;

-- After an upload to a slice, record the results in the slice's row: the outputs that were not
-- written to the state, and the new serial and lineage. p_version_no is the version that the upload
-- wrote, or null if it wrote none.
create or replace function kl_internal.update_slice(
    p_state_id   uuid,
    p_slice      text,
    p_lock       kl_internal.reservations,
    p_head       kl_internal.document_head,
    p_changes    kl_internal.document_changes,
    p_version_no bigint
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.claim_for_upload(p_state_id, p_slice, p_lock.holder, p_changes.made);
    update kl_internal.slices as s
    set skipped = p_changes.skipped, superseded = p_changes.superseded,
        clashing = p_changes.clashing, clashing_bodies = p_changes.clashing_bodies,
        lineage = case when p_version_no is null then s.lineage else p_head.lineage end,
        serial = case when p_version_no is null then s.serial else p_head.serial end,
        serial_no = coalesce(p_version_no, s.serial_no)
    where s.state_id = p_state_id and s.name = p_slice;
    if p_changes.clashing <> '{}' then
        perform kl_internal.mark_secrets(p_state_id, '{}');
    end if;
end;
$$;

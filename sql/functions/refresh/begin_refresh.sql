create or replace function kl.begin_refresh(
    p_state   text,
    p_folder  text default null,
    p_slice   text default '',
    p_dry_run boolean default false,
    out run_id uuid,
    out version_no bigint,
    out serial numeric
)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:write');
    v_version kl_internal.state_versions%rowtype := kl_internal.native_version(v_state.id);
begin
    -- Reject a client whose release differs from the database's now, before it reads any object,
    -- because its commit would be rejected.
    perform kl_internal.require_release();
    perform kl_internal.find_slice(v_state.id, p_slice);
    insert into kl_internal.refresh_runs (
        state_id, from_no, actor, principal, folder, slice, dry_run
    )
    values (
        v_state.id, v_version.version_no, kl_internal.actor(), (kl_internal.caller()).principal,
        p_folder, p_slice, p_dry_run
    )
    returning id into run_id;
    -- Update the index of resources that manage part of another object, such as security group
    -- rules (drift/claims.sql). Doing it now saves time in kl.commit_refresh, which locks the
    -- state.
    perform kl_internal.index_claims(v_state.id);
    version_no := v_version.version_no;
    serial := v_version.serial;
end;
$$;

comment on function kl.begin_refresh(text, text, text, boolean) is
'Begin a refresh of the current version of a state.

p_folder: the directory in which the providers run, for the history. p_slice: refresh only this
slice. Read the objects with kl.required_providers and kl.refresh_page. End with kl.commit_refresh
or kl.finish_refresh. Until then, call kl.renew_refresh every few seconds: after 15 seconds without
it, the refresh counts as failed. p_dry_run: kl.last_refreshes ignores this run. Returns the run''s
ID, and the number and serial of the version to refresh.
Raises: KL001, KL002 (encrypted by the client), KL003, KL101, KL102, KL201, KL205, KL206, KL309.
Tags: private, repeatable.';

create or replace function kl.renew_refresh(p_state text, p_run_id uuid)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
begin
    update kl_internal.refresh_runs as r
    set renewed_at = clock_timestamp()
    where r.state_id = v_state_id and r.id = p_run_id and r.status = 'running';
end;
$$;

comment on function kl.renew_refresh(text, uuid) is
'Send a heartbeat for a running refresh.

Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

create or replace function kl.finish_refresh(
    p_state   text,
    p_run_id  uuid,
    p_status  text,
    p_error   text,
    p_checked integer default null,
    p_failed  integer default null
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
begin
    update kl_internal.refresh_runs as r
    set status = p_status, finished_at = clock_timestamp(), error_summary = p_error,
        resources_checked = p_checked, resources_failed = p_failed, resources_changed = 0,
        resources_superseded = 0
    where r.state_id = v_state_id and r.id = p_run_id and r.status = 'running';
end;
$$;

comment on function kl.finish_refresh(text, uuid, text, text, integer, integer) is
'End a refresh that wrote nothing.

p_status: "failed", "cancelled" or "superseded" (the old backend of a mirrored state has changed or
is locked; see kl.refresh_source). p_checked, p_failed: how many objects had been read or had
failed. Nothing happens if the refresh has already ended.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

create or replace function kl.commit_snapshot(
    p_state             text,
    p_apply_id          uuid,
    p_serial            numeric,
    p_lineage           text,
    p_terraform_version text,
    p_rest              json,
    p_digests           uuid[],
    p_base_serial       numeric default null,
    p_version_id        uuid default null,
    p_slice             text default ''
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_request uuid := kl_internal.text_digest(json_build_array(
        p_serial, p_lineage, p_terraform_version, p_rest, p_digests, p_base_serial, p_version_id
    )::text);
    v_run     kl_internal.apply_runs%rowtype :=
        kl_internal.limit_run_to_slice(kl_internal.lock_run(p_apply_id, p_state), p_slice);
    v_answer  json := kl_internal.earlier_commit(v_run, v_request, 'snapshot');
    v_head    kl_internal.document_head := kl_internal.new_document_head(
        p_serial => p_serial,
        p_lineage => p_lineage,
        p_terraform_version => p_terraform_version,
        p_rest => p_rest
    );
    v_slice   kl_internal.slice_paths := kl_internal.find_slice(v_run.state_id, '');
    v_current kl_internal.state_versions%rowtype;
    v_base    kl_internal.state_versions%rowtype;
    v_held    kl_internal.reservations%rowtype;
    v_changes kl_internal.document_changes;
    v_claimed text[];
begin
    if v_answer is not null then
        return v_answer;
    end if;
    v_current := kl_internal.native_version(v_run.state_id);
    -- An encrypted document has no object digests. Refuse it with the error for an encrypted state.
    v_current.encrypted := p_digests is null;
    perform kl_internal.refuse_encrypted(v_current);
    v_base := kl_internal.find_base(v_current, p_base_serial, p_version_id);
    if kl_internal.versions_by_others(v_base, v_run.id) <> '{}' then
        perform kl_internal.raise_stale(v_base, v_current, '{}');
    end if;
    v_changes := kl_internal.find_changes(v_run.state_id, v_slice, p_digests);
    v_held := kl_internal.require_reserved(v_run, array(
        select o.address
        from kl_internal.objects as o
        where o.state_id = v_run.state_id and o.id = any (v_changes.closed)
            and not starts_with(o.address, 'output.')
        union
        select s.address
        from kl_internal.staged_objects as s
        where s.xact = pg_current_xact_id() and not starts_with(s.address, 'output.')
    ));
    v_claimed := kl_internal.check_slice_outputs(v_run, v_changes.closed);

    if kl_internal.check_document(
        kl_internal.find_state(p_state, 'finish'), '', v_slice, v_held, v_head, v_changes, false
    ) then
        perform set_config('kl.actor', v_run.actor, true);
        v_current := kl_internal.write_version(
            v_run.state_id,
            kl_internal.new_origin(
                p_source => 'apply', p_run_id => v_run.id::text, p_request => v_request
            ),
            v_changes.closed, v_held.writes, v_head
        );
        perform kl_internal.claim_outputs(v_run, v_claimed);
    end if;
    return kl_internal.describe_commit(v_current, 'snapshot');
end;
$$;

comment on function kl.commit_snapshot(
    text, uuid, numeric, text, text, json, uuid[], numeric, uuid, text
) is
'Save a whole state document for an apply run.

The state then has exactly the objects in p_digests. First insert the objects that
kl.missing_objects returns into the tables staged_objects, staged_blocks and staged_lists, in the
same transaction. No other client may have written since the base version (p_version_id or
p_base_serial). The run must have reserved every instance that changes; outputs need no reservation.
A repeated request gets the same response, unless the run has committed since. p_rest: the
document''s other top-level fields, such as check_results.
p_slice: limit the run to this permanent slice; see kl.acquire_reservations. The document is still
that of the whole state.
Returns {"ok", "committed_serial", "new_version_id", "commit_mode"}.
Locks: state row. Raises: KL001, KL002, KL003, KL101, KL102, KL201, KL202, KL204, KL205, KL206,
KL301, KL302, KL305, KL306, KL307, KL308.
Tags: private, direct.';

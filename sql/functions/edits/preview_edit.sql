-- The rule: an edit is a delta (a write of single objects, see commit_delta.sql) that a user has
-- written by hand. It may change the attribute values of existing instances, and nothing else. No
-- provider has seen those values, so an edit is not recorded as an apply: its version has the
-- source "edit", and write_version gets an empty p_scopes (the paths that an apply covers).
--
-- Example: {"size": 1} may become {"size": 2} or {"size": null}, but neither {"size": "2"} nor
-- {"sise": 2} (edited_values.sql). What was masked stays masked (edited_masks.sql), and open drift
-- stays open (drift/judge_write.sql).

create or replace function kl.preview_edit(p_state text, p_address text, p_version_id uuid)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state     kl_internal.states%rowtype := kl_internal.lock_for_operation(p_state, false);
    v_current   kl_internal.state_versions%rowtype := kl_internal.current_version(v_state.id);
    v_closed    bigint[];
    v_unchecked text[];
    v_version   kl_internal.state_versions%rowtype;
    v_changes   jsonb;
begin
    perform kl_internal.require_current(
        kl_internal.find_base(v_current, null, p_version_id), v_current, array[p_address], '{}'
    );
    v_closed := (kl_internal.read_delta(v_state.id, array[p_address], '{}')).closed;
    perform kl_internal.require_instances(v_state.id, array[p_address]);
    v_unchecked := kl_internal.check_edit(v_state.id, v_closed);

    -- Write the version and roll it back, because only a written version is fully masked. For
    -- example, the secrets of other states are not masked in the rows of staged_objects.
    begin
        v_version := kl_internal.write_edit(v_state.id, v_closed);
        select kl_internal.value_changes(
            v_state.id, stored.provider, stored.type, stored.compared, edited.compared
        )
        into v_changes
        from kl_internal.changed_objects(
            v_state.id, v_current.version_no, v_version.version_no
        ) as change
        cross join lateral kl_internal.content_of(v_state.id, change.old_id) as stored
        cross join lateral kl_internal.content_of(v_state.id, change.new_id) as edited
        where edited.address = p_address and edited.deposed is null;
        raise exception using errcode = 'KL999';
    exception
        when sqlstate 'KL999' then  -- rolls the version back, but keeps the variables
            perform kl_internal.clear_stage();
    end;
    return json_build_object(
        'operation', 'edit', 'state', kl_internal.short_name(v_state), 'address', p_address,
        'changes', coalesce(v_changes, '[]'), 'unchecked', v_unchecked,
        'conflicts',
        kl_internal.list_conflicts(kl_internal.operation_conflicts(v_state.id, v_closed)),
        'touches_cloud_objects', false
    );
end;
$$;

comment on function kl.preview_edit(text, text, uuid) is
'Check an edit of one instance''s attributes, and show its changes with secrets masked.

Nothing is written, and the permission state:read is enough. First stage the edited instance with
its deposed objects, in the same transaction. Over HTTP, the instance is in the field "resources",
as in a state document. p_version_id: the version that was edited. changes: [{"path", "old",
"new"}].
unchecked: the paths of new values whose type is not known. conflicts: locks on the instance.
Locks: state row. Raises: KL001, KL002, KL003, KL004, KL101, KL102, KL201, KL202, KL206, KL302,
KL402.
Tags: public, repeatable.';

-- Check that the rows in staged_objects change only the attributes of the stored objects whose row
-- IDs are p_closed, and change no deposed object. Any edit of a mirrored state is refused. Returns
-- the paths of the values whose type could not be checked. Raises: KL001, KL003.
create or replace function kl_internal.check_edit(p_state_id uuid, p_closed bigint[])
returns text[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_pair      record;
    v_unchecked text[] := '{}';
begin
    if kl_internal.is_mirrored(p_state_id) then
        raise exception using
            errcode = 'KL003', detail = '{}',
            message = 'this state is a mirror, so Terraform would not see the edit; change the '
                'state in its source, or first move the root module with kl migrate switch '
                '(if you have changed its backend by hand, run a plan there first)';
    end if;
    for v_pair in
        select
            coalesce(stored.address, staged.address) as address, block.mode, block.type,
            coalesce(stored.provider, block.provider) as provider,
            old_body -> 'attributes' as old_attributes, new_body -> 'attributes' as new_attributes,
            old_body -> 'identity' as identity,
            (staged.block, staged.dependencies, staged.provider, new_body - 'attributes')
                is not distinct from
                (stored.block, stored.dependencies, stored.provider, old_body - 'attributes')
                and (stored.deposed is null or new_body = old_body) as keeps_the_rest
        from (
            select object.*
            from unnest(p_closed) as closed (id)
            cross join lateral kl_internal.object_of(p_state_id, closed.id) as object
        ) as stored
        full join (
            select object.*
            from kl_internal.staged_objects as object
            where object.xact = pg_current_xact_id()
        ) as staged on kl_internal.object_path(staged.address, staged.deposed) = stored.path
        left join lateral kl_internal.block_of(p_state_id, stored.block) as block on true
        cross join lateral kl_internal.whole_jsonb(stored.body) as old_body
        cross join lateral kl_internal.whole_jsonb(staged.body) as new_body
        where staged.digest is distinct from stored.digest
    loop
        if v_pair.keeps_the_rest is not true then
            raise exception using
                errcode = 'KL001', detail = json_build_object('addresses', array[v_pair.address]),
                message = format(
                    'an edit may change only the attributes of existing instances, but this one '
                        'changes more of %s', v_pair.address
                );
        end if;
        v_unchecked := v_unchecked || kl_internal.check_attributes(
            v_pair.old_attributes, v_pair.new_attributes,
            kl_internal.resource_type(p_state_id, v_pair.mode, v_pair.type, v_pair.provider)
        );
        perform kl_internal.check_identity(
            v_pair.old_attributes, v_pair.new_attributes, v_pair.identity
        );
    end loop;
    return v_unchecked;
end;
$$;

-- Refuse to change an attribute that repeats a field of the stored resource identity, because a
-- plan fails if the provider reads a different identity. An attribute repeats a field if it has the
-- same name and value. For the attribute id, the same value is enough. Raises: KL001.
create or replace function kl_internal.check_identity(p_old jsonb, p_new jsonb, p_identity jsonb)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name constant text := (
        select min(attribute.name)
        from kl_internal.members(p_identity) as field
        cross join unnest(array[field.key, 'id']) as attribute (name)
        where field.value <> 'null' and p_old -> attribute.name = field.value
            and p_new -> attribute.name <> field.value
    );
begin
    if v_name is not null then
        perform kl_internal.refuse_value(
            v_name,
            'is part of the object''s identity, which an edit cannot change; to manage another '
                'object, use kl state rm and then terraform import'
        );
    end if;
end;
$$;

-- Write the rows in staged_objects as an edit that replaces the rows of kl_internal.objects with
-- the IDs p_closed, and return the new version.
-- The state's terraform_version is left unchanged, because masking depends on which Terraform
-- release wrote the state. p_run_id and p_request are null when kl.preview_edit is the caller.
create or replace function kl_internal.write_edit(
    p_state_id uuid,
    p_closed   bigint[],
    p_run_id   uuid default null,
    p_request  uuid default null
)
returns kl_internal.state_versions
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_version kl_internal.state_versions%rowtype;
begin
    perform kl_internal.inherit_unmarked(p_state_id, p_closed);
    v_version := kl_internal.write_version(
        p_state_id,
        kl_internal.new_origin(
            p_source => 'edit', p_run_id => p_run_id::text, p_request => p_request
        ),
        p_closed, p_scopes => '{}'
    );
    perform kl_internal.mark_exposed_values(v_version);
    return v_version;
end;
$$;

-- Every write ends here: close some objects, open the staged ones, write the version. The caller
-- holds the row lock of the state. An object that is closed and staged with the same digest stays
-- as it is, so callers may close and stage unchanged objects too.
-- p_scopes: where the client could write. Drift that it left unchanged there counts as older drift.
create or replace function kl_internal.write_version(
    p_state_id uuid,
    p_origin   kl_internal.origin,
    p_closed   bigint[],
    p_scopes   kl_internal.paths,
    p_head     kl_internal.document_head default null
)
returns kl_internal.state_versions
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
as $$
declare
    v_base    kl_internal.state_versions%rowtype := kl_internal.current_version(p_state_id);
    v_version kl_internal.state_versions%rowtype;
    v_closed  record;
    v_opened  record;
    v_unknown bigint[];
begin
    perform kl_internal.require_release();
    v_version.version_no := coalesce(v_base.version_no, 0) + 1;

    with same as (
        delete from kl_internal.staged_objects as s
        where s.xact = pg_current_xact_id() and (
            s.digest in (
                select o.digest
                from kl_internal.objects as o
                where o.state_id = p_state_id and o.id = any (p_closed)
            )
        ) is true  -- keeps the lookup hashed; a join may become a nested loop
        returning s.digest
    ),
    closed as (
        update kl_internal.objects as o
        set closed_no = v_version.version_no
        where o.state_id = p_state_id and o.id = any (p_closed) and o.closed_no is null
            and o.digest not in (select s.digest from same as s)
        returning o.id, o.digest, starts_with(o.address, 'output.') as is_output
    )
    select
        count(*) filter (where not c.is_output) as objects,
        count(*) filter (where c.is_output) as outputs,
        coalesce(bit_xor(kl_internal.digest_bits(c.digest)), 0) as bits, array_agg(c.id) as ids
    into v_closed
    from closed as c;

    perform kl_internal.keep_shared(p_state_id);

    with opened as (
        insert into kl_internal.objects (
            state_id, opened_no, digest, block, dependencies, path, address, index_key, deposed,
            provider, body, unmarked, abbreviated
        )
        select
            p_state_id, v_version.version_no, s.digest, s.block, s.dependencies,
            kl_internal.object_path(s.address, s.deposed), s.address, s.index_key, s.deposed,
            s.provider, s.body, s.unmarked, kl_internal.abbreviated(s.body)
        from kl_internal.staged_objects as s
        where s.xact = pg_current_xact_id()
        returning id, digest, address, starts_with(address, 'output.') as is_output
    )
    select
        count(*) filter (where not o.is_output) as objects,
        count(*) filter (where o.is_output) as outputs,
        coalesce(bit_xor(kl_internal.digest_bits(o.digest)), 0) as bits, array_agg(o.id) as ids,
        array_agg(o.id) filter (where strpos(o.address, 'terraform_remote_state') > 0) as read_ids
    into v_opened
    from opened as o;
    delete from kl_internal.staged_objects as s where s.xact = pg_current_xact_id();

    insert into kl_internal.state_versions (
        state_id, version_no, serial, lineage, terraform_version, source, operation, run_id, actor,
        principal, identity, rest, rest_no, object_count, output_count, digest, encrypted, request
    )
    select
        p_state_id, v_version.version_no,
        coalesce(p_head.serial, v_base.serial + 1, 0), coalesce(p_head.lineage, v_base.lineage, ''),
        coalesce(p_head.terraform_version, v_base.terraform_version),
        p_origin.source, p_origin.operation, p_origin.run_id, kl_internal.actor(),
        (kl_internal.caller()).principal, (kl_internal.caller()).identity,
        r.rest, case when r.rest is null then v_base.rest_no else v_version.version_no end,
        coalesce(v_base.object_count, 0) - v_closed.objects + v_opened.objects,
        coalesce(v_base.output_count, 0) - v_closed.outputs + v_opened.outputs,
        coalesce(v_base.digest, 0) # v_closed.bits # v_opened.bits,
        exists (select from kl_internal.staged_chunks as c where c.xact = pg_current_xact_id()),
        p_origin.request
    from (
        -- rest may be large: keep it only when it changes.
        select case
            when v_base.version_no is null then coalesce(p_head.rest, '{}')
            when p_head.rest::text <> v_base.rest::text then p_head.rest
        end as rest
    ) as r
    returning * into v_version;

    perform kl_internal.keep_encrypted(p_state_id, v_version.version_no);
    update kl_internal.states as s set version_no = v_version.version_no where s.id = p_state_id;
    perform kl_internal.refresh_statistics(
        p_state_id, v_version.version_no, v_opened.objects, coalesce(v_base.object_count, 0),
        v_version.object_count
    );
    if p_closed <> '{}' and (
        p_origin.source in ('http_backend', 'import', 'apply')
        or p_scopes <> '{}'  -- a document that was pushed with the source refresh
    ) then
        perform kl_internal.carry_masks(v_version);
    end if;
    if v_opened.ids is not null then
        if p_origin.source in ('http_backend', 'import') or p_scopes = '{(,)}' then  -- a document
            perform kl_internal.flag_unmarked(
                p_state_id, v_version.version_no, v_version.version_no
            );
        end if;
        if v_opened.read_ids is not null then
            perform kl_internal.find_upstreams(p_state_id, v_opened.read_ids);
        end if;
        perform kl_internal.record_known_objects(v_version, v_opened.ids, p_scopes = '{}');
    end if;
    v_unknown := kl_internal.forget_known_objects(v_version, p_scopes);
    if v_opened.ids || v_unknown is not null then
        perform kl_internal.mark_secrets(p_state_id, v_opened.ids || v_unknown);
    end if;
    perform kl_internal.settle_drift(p_state_id, v_version.version_no, p_origin.source, p_scopes);
    perform kl_internal.invalidate_objects(p_state_id, v_closed.ids || v_opened.ids);
    perform kl_internal.fill_if_small(p_state_id);
    return v_version;
end;
$$;

-- The current version with its rest, which an older version may hold. Null: there is none.
create or replace function kl_internal.current_version(p_state_id uuid)
returns kl_internal.state_versions
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_version kl_internal.state_versions%rowtype;
begin
    select v.* into v_version
    from kl_internal.states as s
    join kl_internal.state_versions as v on v.state_id = s.id and v.version_no = s.version_no
    where s.id = p_state_id;
    if v_version.rest is null then
        select v.rest into v_version.rest
        from kl_internal.state_versions as v
        where v.state_id = p_state_id and v.version_no = v_version.rest_no;
    end if;
    return v_version;
end;
$$;

-- Store the rows that the staged objects share: blocks, dependency lists, sensitive marks.
create or replace function kl_internal.keep_shared(p_state_id uuid)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    -- First, because it searches the blocks, and the planner knows nothing of the new ones.
    perform kl_internal.keep_marks(p_state_id);

    insert into kl_internal.blocks (
        state_id, digest, mode, type, name, module, provider, extra, config_path
    )
    select
        p_state_id, b.digest, b.mode, b.type, b.name, b.module, b.provider, b.extra,
        kl_internal.address_path(b.config_address)
    from kl_internal.staged_blocks as b
    where b.xact = pg_current_xact_id()
    on conflict (state_id, digest) do nothing;

    insert into kl_internal.dependency_sets (
        state_id, digest, dependencies, depends_on, config_paths
    )
    select
        p_state_id, l.digest, l.list, l.depends_on,
        array(
            select kl_internal.config_path(a.address)
            from json_array_elements_text(l.list) as a (address)
            union
            select kl_internal.config_path(a.address)
            from json_array_elements_text(l.depends_on) as a (address)
        )
    from kl_internal.staged_lists as l
    where l.xact = pg_current_xact_id() and l.config_address is null
    on conflict (state_id, digest) do nothing;

    delete from kl_internal.staged_blocks as b where b.xact = pg_current_xact_id();
    delete from kl_internal.staged_lists as l where l.xact = pg_current_xact_id();
end;
$$;

-- Store the bytes of a document that its client encrypted.
create or replace function kl_internal.keep_encrypted(p_state_id uuid, p_version_no bigint)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with chunks as (
        delete from kl_internal.staged_chunks as c
        where c.xact = pg_current_xact_id()
        returning c.chunk_no, c.bytes
    )
    insert into kl_internal.encrypted_chunks (state_id, version_no, chunk_no, bytes)
    select p_state_id, p_version_no, c.chunk_no, c.bytes
    from chunks as c;
$$;

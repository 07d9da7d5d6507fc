-- Step 3, with the current functions installed: prepare to write the versions again.

-- Masking and drift need the schemas. No provider plugin has such a hash, so the next refresh
-- fetches its schema again.
select kl.cache_provider_schema(p.source, 'format-1:' || p.version, p.provider, (
    select coalesce(jsonb_object_agg(r.type, r.schema), '{}')
    from kl_format_1.provider_resource_schemas as r
    where r.provider_schema_id = p.id
), p.version)
from kl_format_1.provider_schemas as p;

update kl_internal.provider_schemas as n
set fetched_at = o.fetched_at
from kl_format_1.provider_schemas as o
where n.source = o.source and n.hash = 'format-1:' || o.version;

-- Format 1 kept outputs and sensitive paths as jsonb, which reorders keys and drops escapes. Now
-- objects are compared as text: restore Terraform's spelling, or its next write would change them.
create function kl_format_1.escape_html(p_json text)
returns text
language sql immutable
as $$
    select replace(replace(replace(replace(replace(
        p_json, '<', '\u003c'), '>', '\u003e'), '&', '\u0026'),
        chr(8232), '\u2028'), chr(8233), '\u2029');
$$;

-- The depth limit keeps an extreme value from exhausting the stack.
create function kl_format_1.sort_keys(p_value jsonb, p_depth integer default 50)
returns text
language plpgsql immutable strict
as $$
begin
    if p_depth = 0 or p_value in ('{}', '[]') then
        return p_value;
    elsif jsonb_typeof(p_value) = 'object' then
        return '{' || string_agg(
            to_json(e.key)::text || ':' || kl_format_1.sort_keys(e.value, p_depth - 1),
            ',' order by e.key collate "C"
        ) || '}'
        from jsonb_each(p_value) as e;
    elsif jsonb_typeof(p_value) = 'array' then
        return '[' || string_agg(kl_format_1.sort_keys(e.value, p_depth - 1), ',' order by e.no)
            || ']'
        from jsonb_array_elements(p_value) with ordinality as e (value, no);
    end if;
    return p_value;
end;
$$;

-- In the key of an index step, Terraform writes the value before the type.
create function kl_format_1.spell_paths(p_paths jsonb)
returns text
language sql immutable
as $$
    select kl_format_1.escape_html(regexp_replace(
        p_paths::text, '\{("type": "(?:string|number)"), ("value": (?:"(?:[^"\\]|\\.)*"|\d+))\}',
        '{\2,\1}', 'g'
    ));
$$;

do $$ begin
    execute regexp_replace(
        pg_get_functiondef('kl_format_1.render_envelope'::regproc), '\mu\.(value|type)\M',
        'kl_format_1.escape_html(kl_format_1.sort_keys(\&))', 'g'
    );
    execute 'create or replace view kl_format_1.resource_documents as ' || replace(
        pg_get_viewdef('kl_format_1.resource_documents'::regclass), 'r.sensitive_attributes',
        'kl_format_1.spell_paths(r.sensitive_attributes)'
    );
end $$;

-- The document of an old version, in pieces. Unlike kl.read_state, it also reads deleted states.
create function kl_format_1.document_pieces(p_version_id uuid)
returns setof bytea
language plpgsql stable
as $$
declare
    v_old      kl_format_1.state_versions := (
        select v from kl_format_1.state_versions as v where v.id = p_version_id
    );
    v_envelope record;
    v_chunk    text;
    v_after    text := '';
begin
    if v_old.opaque then
        return query
        select c.bytes
        from kl_format_1.opaque_chunks as c
        where c.version_id = p_version_id
        order by c.chunk_no;
        return;
    end if;
    v_envelope := kl_format_1.render_envelope(v_old);
    v_chunk := v_envelope.head;
    while v_chunk is not null loop
        return next convert_to(v_chunk, 'UTF8');
        select p.chunk, p.last_path into v_chunk, v_after
        from kl_format_1.render_objects(v_old.state_id, v_old.version_no, v_after, 1000) as p;
    end loop;
    return next convert_to(v_envelope.tail, 'UTF8');
end;
$$;

-- Write the staged document as the next version. kl.write_state would check locks and serials
-- again, and skip a version that equals the one before it.
create function kl_format_1.copy_version(p_version_id uuid, p_rest json, p_closed bigint[])
returns void
language plpgsql volatile
as $$
declare
    v_old kl_format_1.state_versions := (
        select v from kl_format_1.state_versions as v where v.id = p_version_id
    );
    v_new kl_internal.state_versions;
begin
    v_new := kl_internal.write_version(
        v_old.state_id,
        kl_internal.new_origin(
            p_source => v_old.source, p_operation => v_old.operation, p_run_id => v_old.run_id::text
        ),
        p_closed, '{}',
        kl_internal.new_document_head(
            p_serial => v_old.serial, p_lineage => v_old.lineage,
            p_terraform_version => v_old.terraform_version, p_rest => p_rest
        )
    );
    if v_new.version_no <> v_old.version_no then
        raise exception 'version % is missing', v_new.version_no;
    end if;
    update kl_internal.state_versions as v
    set id = v_old.id, actor = coalesce(v_old.actor, v_old.principal), principal = v_old.principal,
        created_at = v_old.created_at, terraform_version = v_old.terraform_version
    where v.state_id = v_old.state_id and v.version_no = v_old.version_no;
    -- The original date may precede that of the version before it.
    update kl_internal.state_versions as v
    set is_changing_refresh = true
    from kl_internal.version_of(v_old.state_id, v_old.version_no - 1) as base
    where v.state_id = v_old.state_id and v.version_no = v_old.version_no
        and v.source = 'refresh' and kl_internal.differs_from_base(v, base);
    perform kl_format_1.copy_drift(v_old);
    -- Nothing is vacuumed during the transaction, so each version would scan all earlier rows.
    if pg_size_bytes('256 kB') < (
        select max(pg_table_size('kl_internal.staged_' || t.name))
        from unnest('{objects,blocks,lists,chunks}'::text[]) as t (name)
    ) then
        truncate kl_internal.staged_objects, kl_internal.staged_blocks, kl_internal.staged_lists,
            kl_internal.staged_chunks;
    end if;
end;
$$;

-- Find the drift of a refresh again, and add what the documents do not show.
create function kl_format_1.copy_drift(p_old kl_format_1.state_versions)
returns void
language plpgsql volatile
as $$
begin
    if p_old.source = 'apply' then
        -- In format 1, an apply settled all drift in its scope.
        update kl_internal.drift as d
        set settled_no = p_old.version_no, settled_by = coalesce(d.settled_by, 'apply'),
            settled_at = coalesce(d.settled_at, p_old.created_at)
        where d.watched_state = p_old.state_id and (
            p_old.written_scopes is null
            or p_old.written_scopes @> (kl_format_1.parse_address(d.address)).path
        );
    elsif p_old.source = 'refresh' then
        perform kl_internal.judge_readings(
            (
                p_old.state_id, p_old.version_no, true, kl_internal.uuid_or_null(p_old.run_id::text),
                false, p_old.created_at, p_old.created_at
            ),
            kl_internal.pushed_readings(
                kl_internal.current_version(p_old.state_id), kl_internal.all_paths()
            )
        );

        -- Only the schema version of the object changed.
        update kl_internal.drift as d
        set kind = 'normalized'
        from kl_format_1.resources as r, kl_internal.objects as b
        where r.state_id = p_old.state_id and r.opened_no = p_old.version_no
            and d.open_state = r.state_id
            and d.path = kl_internal.object_path(r.address, nullif(r.deposed, ''))
            and b.state_id = d.state_id and b.id = d.before_id
            and kl_format_1.drift_kind(r.state_id, r.path, b.opened_no, r.opened_no) = 'upgraded';

        update kl_internal.drift as d
        set settled_by = 'accepted', settled_at = a.acknowledged_at, reason = a.reason,
            actor = a.actor
        from kl_format_1.drift_acks as a
        join kl_format_1.resources as r
            on r.state_id = a.state_id and r.path = a.path and r.closed_no <= p_old.version_no
        where a.state_id = p_old.state_id and a.version_id = p_old.id
            and d.open_state = a.state_id
            and d.path = kl_internal.object_path(r.address, nullif(r.deposed, ''));
    end if;
end;
$$;

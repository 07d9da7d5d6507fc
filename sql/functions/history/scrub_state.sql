-- Scrubbing replaces a leaked secret in JSON values, but never in attribute names, because masking
-- and Terraform rely on the names. For example, if the secret is "password", an attribute named
-- password keeps its name, and kl.scrub_state lists its object as still containing the string.

create or replace function kl.scrub_state(p_state text, p_text text, p_apply boolean default false)
returns table (place text, address text, from_no bigint, to_no bigint, deleted_at timestamptz)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype;
    v_forms text[] := kl_internal.text_forms(p_text);
begin
    for v_state in select s.* from kl_internal.find_with_deleted(p_state, 'admin') as s loop
        if p_apply then
            select s.* into v_state from kl_internal.states as s where s.id = v_state.id for update;
            perform kl_internal.scrub_objects(v_state, v_forms);
            update kl_internal.slices as s
            set clashing_bodies = array(
                select coalesce(kl_internal.scrub_json(o.body, v_forms), o.body)
                from unnest(s.clashing_bodies) as o (body)
            )
            where s.state_id = v_state.id and v_state.deleted_at is not null;
            perform kl_internal.forget_secrets(v_state.id);
            perform kl_internal.forget_hashes(v_state.id);
            perform kl_internal.drop_cache(v_state.id);
            update kl_internal.state_versions as v
            set rest = kl_internal.scrub_json(v.rest, v_forms)
            where v.state_id = v_state.id and kl_internal.scrub_json(v.rest, v_forms) is not null
                and (
                    v_state.deleted_at is not null
                    or v.version_no <> (kl_internal.current_version(v_state.id)).rest_no
                );
            perform kl_internal.scrub_notes(v_state.id, v_forms);
            perform kl_internal.record_event(v_state.id, 'scrub', '{}');
        end if;
        return query
        select f.*, v_state.deleted_at from kl_internal.find_text(v_state, v_forms) as f;
    end loop;
end;
$$;

comment on function kl.scrub_state(text, text, boolean) is
'Replace a string, such as a leaked password, in the old versions of a state.

Returns every place in this state that contains the string; with p_apply, the places that remain.
Data of the current version never changes, so change the password there first. Deleted states of
this name are included, and all their versions count as old. place: the table in which the string
was found. from_no, to_no: the range of versions; to_no is null for the current version. The string
is found literally and in JSON nested in JSON, but not as a number, in base64 or URL-encoded. Other
states are not searched. Only values are replaced: place "names" is an object that has the string in
its address, a key, a type or a sensitive path. Place "unmanaged" is a row of kl.unmanaged, which is
not scrubbed because it is a copy of data in the cloud. A string of several lines is found even if
its white space differs. A PEM block must have its END line.
Locks: with p_apply, state row. Raises: KL001, KL101, KL102, KL201, KL206.
Tags: public.';

-- Replace a secret with "(scrubbed)" in the string values of a document. Return null if no value
-- contains it. p_forms has the secret's search patterns, from text_forms. Names (keys, types,
-- statuses and sensitive paths) stay unchanged, because masking and Terraform rely on them. With
-- p_names, only names are replaced, which callers use to test whether a name contains the secret.
create or replace function kl_internal.scrub_json(
    p_json  json,
    p_forms text[],
    p_names boolean default false
)
returns json
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- Matches the start of a JSON field whose value consists of names that must not be scrubbed. It
    -- is tested against the field's key, the punctuation after the key, and the first string,
    -- without quotes, as in status:tainted.
    v_structure constant text := '^(sensitive_attributes:\[|status:(tainted|unknown)$'
        '|type:(string|number|dynamic|\[(object|tuple|list|set|map))$'
        '|(object_kind|config_addr|object_addr):)';
    v_parts  text[];
    v_depth  integer := 0;  -- the depth of brackets within a field that holds only names
    v_inside boolean := false;
    v_is_key boolean;
    v_char   text;
begin
    if p_json is null or strpos(p_json::text, p_forms[1]) = 0 then
        return null;
    end if;
    -- Split the JSON at its quotes. The even elements are the contents of its strings and keys.
    v_parts := kl_internal.json_parts(p_json);
    for v_no in 2 .. cardinality(v_parts) by 2 loop
        v_is_key := starts_with(v_parts[v_no + 1], ':');
        v_inside := v_inside or (v_is_key and concat(
            v_parts[v_no], v_parts[v_no + 1], substr(v_parts[v_no + 2], 1, 10)
        ) ~ v_structure);
        if (v_is_key or v_inside) = p_names and strpos(v_parts[v_no], p_forms[1]) > 0 then
            -- The pattern also matches every other JSON escape, and puts it back unchanged. This
            -- keeps a match of the secret from starting in the middle of an escape.
            v_parts[v_no] := translate(replace(
                regexp_replace(
                    v_parts[v_no], '(?:' || p_forms[2] || ')|(\\u....|\\.)', E'\x01\\1\x02', 'g'
                ),
                E'\x01\x02', '(scrubbed)'
            ), E'\x01\x02', '');
        end if;
        if v_inside then
            foreach v_char in array string_to_array(v_parts[v_no + 1], null) loop
                v_depth := v_depth + case v_char when '[' then 1 when ']' then -1 else 0 end;
                v_inside := v_depth > 0 or v_char = ':';
                exit when not v_inside;
            end loop;
        end if;
    end loop;
    return nullif(array_to_string(v_parts, '"'), p_json::text)::json;
end;
$$;

-- Scrub the objects that are not in the current version, and correct the digests of the versions
-- that had them. Scrub all objects if the state is deleted, or if the client encrypted the current
-- version, because an encrypted version has no objects.
create or replace function kl_internal.scrub_objects(p_state kl_internal.states, p_forms text[])
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with found as materialized (
        select
            o.id, o.digest, b.body, kl_internal.object_digest(
                o.address, o.block, o.deposed, o.provider, o.dependencies, b.body
            ) as new_digest
        from kl_internal.objects as o
        cross join lateral (select kl_internal.scrub_json(o.body, p_forms) offset 0) as b (body)
        where o.state_id = p_state.id and b.body is not null and (
            o.closed_no is not null or p_state.deleted_at is not null
            or (kl_internal.current_version(p_state.id)).encrypted
        )
    ),
    scrubbed as (
        update kl_internal.objects as o
        set body = f.body, digest = f.new_digest, abbreviated = kl_internal.abbreviated(f.body)
        from found as f
        where o.state_id = p_state.id and o.id = f.id
        returning
            o.opened_no, o.closed_no,
            kl_internal.digest_bits(f.digest) # kl_internal.digest_bits(f.new_digest) as bits
    )
    update kl_internal.state_versions as v
    set digest = v.digest # c.bits
    from (
        select v.version_no, bit_xor(s.bits) as bits
        from scrubbed as s
        join kl_internal.state_versions as v
            on v.state_id = p_state.id
            and v.version_no >= s.opened_no
            and v.version_no < coalesce(s.closed_no, v.version_no + 1)
        group by v.version_no
    ) as c
    where v.state_id = p_state.id and v.version_no = c.version_no;
$$;

-- Scrub the free-form metadata that users and clients have stored for a state.
create or replace function kl_internal.scrub_notes(p_state_id uuid, p_forms text[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_note record;
begin
    for v_note in
        select n.*
        from (
            values
                ('apply_runs', 'error_summary', 'text'), ('apply_runs', 'info', 'jsonb'),
                ('drift', 'reason', 'text'), ('events', 'detail', 'jsonb'),
                ('refresh_runs', 'error_summary', 'text'), ('drift_rules', 'reason', 'text')
        ) as n (place, name, type)
    loop
        execute format(
            'update kl_internal.%1$I as t
            set %2$I = (kl_internal.scrub_json(to_json(t.%2$I), $2) #>> ''{}'')::%3$s
            where t.state_id = $1 and kl_internal.scrub_json(to_json(t.%2$I), $2) is not null',
            v_note.place, v_note.name, v_note.type
        ) using p_state_id, p_forms;
    end loop;
end;
$$;

-- List the places where a state contains a secret. This searches every column that users or clients
-- can write. It skips IDs, digests and times, which could contain a short string by chance.
create or replace function kl_internal.find_text(p_state kl_internal.states, p_forms text[])
returns table (place text, address text, from_no bigint, to_no bigint)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_table record;
begin
    return query
    select
        p.place, o.address, o.opened_no,
        coalesce(
            o.closed_no - 1, case when p_state.deleted_at is not null then p_state.version_no end
        )
    from kl_internal.objects as o
    cross join (values ('objects', false), ('names', true)) as p (place, names)
    where o.state_id = p_state.id and coalesce(
        kl_internal.scrub_json(o.body, p_forms, p.names),
        case when p.names then kl_internal.scrub_json(
            json_build_array(o.address, o.index_key, o.deposed, o.provider), p_forms
        ) end
    ) is not null
    order by p.names, 2, 3;
    for v_table in
        select t.name, string_agg(format('t.%I', a.attname), ', ') as columns
        from kl_internal.state_tables as t
        join pg_attribute as a on a.attrelid = ('kl_internal.' || t.name)::regclass
        where t.key = 'state_id' and a.attnum > 0 and not a.attisdropped
            and not t.is_cache and t.name not in ('objects', 'output_secrets')
            and a.atttypid <> all ('{uuid,bytea,timestamptz}'::regtype[])
        group by t.name
        order by t.name
    loop
        return query execute format(
            'select %1$L, null, null::bigint, null::bigint
            from kl_internal.%1$I as t
            cross join lateral json_build_array(%2$s) as r (columns)
            where t.state_id = $1 and coalesce(
                kl_internal.scrub_json(r.columns, $2), kl_internal.scrub_json(r.columns, $2, true)
            ) is not null',
            v_table.name, v_table.columns
        ) using p_state.id, p_forms;
    end loop;
    -- Report the cloud objects that no state manages, too. They are never scrubbed, because the
    -- next listing of the cloud's objects would restore the value.
    return query
    select 'unmanaged', object.resource_id, null::bigint, null::bigint
    from kl_internal.unmatched_objects as object
    where object.environment_id = p_state.environment_id
        and kl_internal.scrub_json(json_build_array(object.name, object.tags), p_forms) is not null;
end;
$$;

create or replace function kl.secret_outputs(p_state text, p_slice text default '')
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set jit = off
as $$
declare
    -- This checks the caller's permission, and refuses an encrypted state.
    v_outputs constant jsonb := kl_internal.whole_jsonb(kl.read_outputs(p_state, null, p_slice));
    v_state   constant kl_internal.states := kl_internal.find_state(
        p_state, 'outputs:read', p_slice
    );
    v_strings text[];
    v_secrets text[];
    v_held    text[];
begin
    select
        coalesce(array_agg(string.value), '{}'),
        coalesce(array_agg(string.value) filter (where string.is_secret), '{}')
    into v_strings, v_secrets
    from kl_internal.strings_used_by(kl_internal.with_upstreams(v_state.id)) as string;
    v_held := kl_internal.searchable(array(
        select kl_internal.random_parts(form.text)
        from kl_internal.secrets_held(v_state.id, v_secrets) as secret (text)
        cross join unnest(array[secret.text, kl_internal.from_base64(secret.text)]) as form (text)
        -- The secret fields of a JSON document count by themselves.
        where jsonb_typeof(kl_internal.decoded(to_jsonb(secret.text))) = 'string'
    ));

    return array(
        select output.key
        from jsonb_each(v_outputs) as output
        where output.value -> 'sensitive' = 'true'
            or kl_internal.has_trace(output.value -> 'value', v_secrets)
            or kl_internal.has_fragment(output.value -> 'value', null, v_held)
            -- A region beside a password is in every ARN, so only its exact copy counts.
            or kl_internal.has_any(output.value -> 'value', jsonb_build_object('values', v_strings))
        union
        select marked.name
        from kl_internal.sensitive_marks as mark
        cross join split_part(kl_internal.path_address(mark.config_path), '.', 2) as marked (name)
        where mark.state_id = v_state.id and mark.config_path ^@ E'output\x02'
            -- A caller with access to one slice must not learn the other names.
            and (p_slice = '' or v_outputs ? marked.name)
        order by 1
    );
end;
$$;

comment on function kl.secret_outputs(text, text) is
'Name the outputs of a state that are or were sensitive, or pass on a secret of another state.

kl plan -values masks the attributes that depend on them. The permission outputs:read is enough.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL205, KL206.';

-- Those secrets that a state has in its terraform_remote_state objects, so that its writers know
-- them. Any state can claim to read another.
create or replace function kl_internal.secrets_held(p_state_id uuid, p_secrets text[])
returns setof text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with reads (letters) as materialized (
        select kl_internal.letters_and_digits(object.body::text)
        from (
            select distinct block.config_path
            from kl_internal.blocks as block
            where block.state_id = p_state_id and block.type = 'terraform_remote_state'
        ) as block
        cross join lateral kl_internal.instances_of(p_state_id, block.config_path) as instance
        cross join lateral kl_internal.object_of(p_state_id, instance.id) as object
    )
    select secret.text
    from unnest(p_secrets) as secret (text)
    cross join kl_internal.letters_and_digits(kl_internal.json_escaped(secret.text))
        as plain (letters)
    where exists (select from reads where strpos(reads.letters, plain.letters) > 0);
$$;

-- A state, and those that it has read directly or indirectly.
create or replace function kl_internal.with_upstreams(p_state_id uuid)
returns uuid[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive chain (state_id) as (
        select p_state_id
        union
        select reader.upstream_id
        from chain
        join kl_internal.readers as reader on reader.reader_id = chain.state_id
    )
    select array(table chain);
$$;

-- The strings of the sensitive outputs that these states may ever have taken from their upstreams.
create or replace function kl_internal.strings_used_by(p_reader_ids uuid[])
returns table (value text, is_secret boolean)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select distinct string.value, string.is_secret or exists (
        select
        from kl_internal.output_secrets as known
        where known.state_id = reader.upstream_id and known.value = string.value and known.is_secret
    )
    from kl_internal.readers as reader
    cross join lateral kl_internal.marked_outputs(
        reader.upstream_id,
        kl_internal.objects_to_learn(reader.upstream_id, array(
            select mark.config_path
            from kl_internal.sensitive_marks as mark
            where mark.state_id = reader.upstream_id and mark.config_path ^@ E'output\x02'
        ))
    ) as output
    cross join lateral kl_internal.sensitive_strings(
        output.name,
        case jsonb_typeof(output.value)
            when 'number' then to_jsonb(output.value::text)
            else output.value
        end,
        p_shortest => 1
    ) as string
    where reader.reader_id = any (p_reader_ids)
        and (reader.outputs is null or reader.outputs && array['*', output.name]);
$$;

-- Whether a value may have a secret in one of the forms that Terraform's functions give it: as it
-- is, in another case, escaped, in base64, compressed or hashed. The search is for values whose
-- configuration is not at hand. It accepts more coincidences than the permanent marks could.
create or replace function kl_internal.has_trace(p_value jsonb, p_secrets text[])
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_text    constant text := p_value::text;
    v_letters constant text := kl_internal.letters_and_digits(v_text);
    v_secret  text;
    v_plain   text;
begin
    if p_value in ('null', 'true', 'false', '""', '[]', '{}') then
        return false;
    end if;
    foreach v_secret in array p_secrets loop
        v_plain := kl_internal.letters_and_digits(kl_internal.json_escaped(v_secret));
        if v_text ~ '"(H4sI|\$2a\$)'  -- base64gzip and bcrypt, which cannot be searched
            or (length(v_plain) >= 4 and strpos(v_letters, v_plain) > 0)
            or (length(v_plain) < 4 and v_secret = any (regexp_split_to_array(v_text, '\W+')))
            or exists (
                select
                from kl_internal.encoded_forms(convert_to(v_secret, 'UTF8')) as form (text)
                where form.text <> '' and strpos(v_text, form.text) > 0
            )
        then
            return true;
        end if;
    end loop;
    return false;
end;
$$;

-- The part of a JSON text that neither a change of case nor the escapes of JSON and URLs alter.
create or replace function kl_internal.letters_and_digits(p_text text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select lower(regexp_replace(p_text, '\\+(u00..|[nrt])|%[0-9A-F]{2}|[^A-Za-z0-9]', '', 'g'));
$$;

-- Strings that give a secret away: itself in quotes, base64 at each alignment, and its digests.
create or replace function kl_internal.encoded_forms(p_secret bytea)
returns setof text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select to_json(convert_from(p_secret, 'UTF8'))::text
    union all
    select '"' || encode(p_secret, 'base64') || '"'
    union all
    select encode(
        substr(p_secret, shift.start, least((length(p_secret) - shift.start + 1) / 3 * 3, 54)),
        'base64'  -- 54 bytes fit into its first line
    )
    from generate_series(1, 3) as shift (start)
    union all
    select left(encode(digest.bytes, encoding.name), 8)
    from unnest(array[decode(md5(p_secret), 'hex'), sha256(p_secret), sha512(p_secret)])
        as digest (bytes)
    cross join unnest('{hex,base64}'::text[]) as encoding (name);
$$;

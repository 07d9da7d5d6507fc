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
    v_names   constant text[] := array(select jsonb_object_keys(v_outputs));
    v_traced  text[];
begin
    with strings as materialized (
        select string.*, array(
            select credential.value
            from kl_internal.credentials_in(string.value, string.is_secret) as credential
        ) as credentials
        from kl_internal.strings_used_by(kl_internal.with_upstreams(v_state.id)) as string
    )
    select
        array(select string.value from strings as string),
        array(
            select string.value from strings as string where string.is_secret
            union
            select credential.text
            from strings as string
            cross join unnest(string.credentials) as credential (text)
            where kl_internal.looks_random(credential.text)
        )
    into v_strings, v_secrets;

    v_traced := array(
        select v_names[found.no]
        from kl_internal.find_traces(
            array(select v_outputs -> unnest(v_names) -> 'value'),
            kl_internal.all_traces(v_secrets) || array(select kl_internal.own_traces(
                array(select kl_internal.stored_secrets(v_state.id, p_slice))
            ))
        ) as found
    );
    return array(
        select output.key
        from jsonb_each(v_outputs) as output
        where output.value -> 'sensitive' = 'true'
            or output.key = any (v_traced)
            or (v_secrets <> '{}' and kl_internal.is_unsearchable(output.value -> 'value'))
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
'Name the outputs of a state that are or were sensitive, or contain a known secret.

kl plan -values masks the attributes that depend on them. The permission outputs:read is enough.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL205, KL206.';

-- The terraform_remote_state objects of a state, in all versions.
create or replace function kl_internal.stored_inputs(p_state_id uuid)
returns table (backend text, outputs jsonb)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select parsed.body #>> '{attributes,backend}', parsed.body #> '{attributes,outputs,value}'
    from (
        select distinct block.config_path
        from kl_internal.blocks as block
        where block.state_id = p_state_id and block.type = 'terraform_remote_state'
    ) as block
    cross join kl_internal.instances_of(p_state_id, block.config_path, p_since => 0) as instance
    cross join lateral kl_internal.object_of(p_state_id, instance.id) as object
    cross join kl_internal.projected(object.body) as parsed (body);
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
    select string.value, (string.is_secret and not naming.is_user) or exists (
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
    -- Modules mark the user of a database, who is often named after the product.
    cross join lateral (
        select output.name ~ 'user(_?name)?$' and output.value::text ~ '^"[\w-]+"$'
    ) as naming (is_user)
    where reader.reader_id = any (p_reader_ids)
        and (reader.outputs is null or reader.outputs && array['*', output.name])
    union
    -- Another backend does not tell which outputs are sensitive, so their names must.
    select string.value, true
    from (
        select distinct output.key, output.value
        from unnest(p_reader_ids) as reader (id)
        cross join lateral kl_internal.stored_inputs(reader.id) as remote
        cross join lateral kl_internal.members(remote.outputs) as output
        where remote.backend <> 'http' and output.key is not null and (
            jsonb_typeof(output.value) = 'object'
            or (
                kl_internal.secrecy(output.key, null) >= 1
                and output.key !~* kl_internal.name_ending('label')
            )
        )
    ) as output
    cross join lateral kl_internal.long_strings('', jsonb_build_object(output.key, output.value))
        as string
    where string.is_secret and string.value !~ '^(arn:|/?[a-z-]+/)';
$$;

create or replace function kl.secret_outputs(p_state text, p_slice text default '')
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    -- kl.stored_outputs also checks the caller's permission, and refuses an encrypted state.
    v_outputs constant jsonb := kl_internal.whole_jsonb(kl.stored_outputs(p_state, p_slice));
    v_state   constant kl_internal.states := kl_internal.find_state(
        p_state, 'outputs:read', p_slice
    );
    v_names   constant text[] := array(select jsonb_object_keys(v_outputs));
    v_read    constant jsonb[] := array(select kl_internal.secrets_read_by(v_state.id));
    v_own     constant jsonb[] := array(select kl_internal.stored_secrets(v_state.id, p_slice));
    v_strings constant text[] := array(select (kl_internal.secret_texts(v_read)).text);
    -- The outputs that contain a copy or a checksum of a secret, either of an upstream (v_read) or
    -- of this state's resources (v_own). p_least => 3 searches for checksums and for copies of
    -- credentials. 2 adds copies of whole secrets, and of fields that look like secrets.
    v_traced  constant text[] := array(
        select v_names[found.no]
        from kl_internal.find_traces(
            array(select v_outputs -> unnest(v_names) -> 'value'),
            kl_internal.traces_of(v_read, p_least => 2)
                || kl_internal.traces_of(v_own, p_least => 3)
        ) as found
    );
begin
    return array(
        select output.key
        from jsonb_each(v_outputs) as output
        where output.value -> 'sensitive' = 'true'
            or output.key = any (v_traced)
            or (v_read <> '{}' and kl_internal.is_unsearchable(output.value -> 'value'))
            -- Also list an output if one of its values equals any string in an upstream's sensitive
            -- output, even a harmless one such as a region stored beside a password. Test for
            -- equality, because a substring search for that region would match every ARN.
            or kl_internal.has_any(output.value -> 'value', jsonb_build_object('values', v_strings))
        union
        -- Add the outputs with a stored mark, which include those that were sensitive in the past.
        select marked.name
        from kl_internal.sensitive_marks as mark
        cross join split_part(kl_internal.path_address(mark.config_path), '.', 2) as marked (name)
        where mark.state_id = v_state.id and mark.config_path ^@ E'output\x02'
            -- For a slice, list only the outputs that it can read. A caller with access to one
            -- slice must not learn the output names of other slices.
            and (p_slice = '' or v_outputs ? marked.name)
        order by 1
    );
end;
$$;

comment on function kl.secret_outputs(text, text) is
'Name the outputs of a state that are or were sensitive, or contain a known secret.

kl plan -values masks the attributes that depend on them. The permission outputs:read is enough.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL205, KL206.
Tags: private.';

-- Return the secrets that a state may ever have read with terraform_remote_state:
-- - each value of an upstream's sensitive output, current or past, as {"secret": value};
-- - each credential in the outputs of a state on another backend, as {"FIELD_NAME": value}.
-- The upstreams of upstreams are included. If A reads B and B reads C, then B may have passed a
-- secret of C to A in an output that no longer exists, so B's outputs alone would not reveal it.
create or replace function kl_internal.secrets_read_by(p_state_id uuid)
returns setof jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive chain (state_id) as (
        select p_state_id
        union
        select reader.upstream_id
        from chain
        join kl_internal.readers as reader on reader.reader_id = chain.state_id
    ),
    -- The outputs read from states on other backends. Their sensitivity is not recorded, so
    -- is_credential decides by name and value.
    foreign_outputs (outputs) as (
        select distinct parsed.body #> '{attributes,outputs,value}'
        from (
            select distinct block.state_id, block.config_path
            from chain
            join kl_internal.blocks as block on block.state_id = chain.state_id
            where block.type = 'terraform_remote_state'
        ) as block
        cross join kl_internal.instances_of(block.state_id, block.config_path, 0) as instance
        cross join lateral kl_internal.object_of(block.state_id, instance.id) as object
        cross join kl_internal.projected(object.body) as parsed (body)
        where parsed.body #>> '{attributes,backend}' <> 'http'
            and jsonb_typeof(parsed.body #> '{attributes,outputs,value}') = 'object'
    )
    select jsonb_build_object(field.name, field.text)
    from kl_internal.secret_texts(array(table foreign_outputs)) as field
    where kl_internal.is_credential(field.name, field.text)
    union
    select jsonb_build_object('secret', output.value)
    from chain
    join kl_internal.readers as reader on reader.reader_id = chain.state_id
    cross join lateral kl_internal.marked_outputs(
        reader.upstream_id,
        kl_internal.objects_to_learn(reader.upstream_id, array(
            select mark.config_path
            from kl_internal.sensitive_marks as mark
            where mark.state_id = reader.upstream_id and mark.config_path ^@ E'output\x02'
        ))
    ) as output
    where (reader.outputs is null or reader.outputs && array['*', output.name])
        -- Skip outputs that hold only a user name. Modules mark a database's user as sensitive, but
        -- the user is often named after the product, and would match many harmless values.
        and not (output.name ~ 'user(_?name)?$' and output.value::text ~ '^"[\w-]+"$');
$$;

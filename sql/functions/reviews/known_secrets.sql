-- The secrets that a review searches for (traces.sql).
--
-- Terraform does not mark the copy of an upstream output, nor that of a secret which comes from an
-- unmarked variable or a file, and which only a provider marks:
--
--     password = var.login            (masked)
--     triggers = sha256(var.login)    (would confirm a guess)

-- The traces for a plan. p_masked is from kl.mask_plans, and p_variables from secret_variables.
-- A weak trace is that of a string which unrelated values may have, such as a host in a secret URL.
create or replace function kl_internal.traces_of_plan(
    p_state_id  uuid,
    p_plan      jsonb,
    p_masked    jsonb,
    p_variables jsonb
)
returns table (text text, is_weak boolean)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with upstream as materialized (
        select secret.* from kl_internal.upstream_strings(p_state_id, p_plan) as secret
    ),
    traces (text, is_weak) as (
        select kl_internal.own_traces(array(
            select kl_internal.secrets_of(change.object ->> 'type', side.clear, side.shown)
            from kl_internal.masked_changes(p_plan, p_masked) as change
            cross join lateral (
                values
                    (change.object -> 'before', change.old), (change.object -> 'after', change.new)
            ) as side (clear, shown)
            union
            select kl_internal.stored_secrets(p_state_id, concat(p_plan ->> 'slice'))
            union
            select p_variables
        )), false
        union all
        select left(jsonb_array_elements_text(p_plan -> 'checksums'), 8), false
        union all
        select unnest(kl_internal.all_traces(array(
            select secret.text from upstream as secret where secret.is_certain
        ))), false
        union all
        select unnest(kl_internal.all_traces(array(
            select secret.text from upstream as secret
            union
            select variable.text from kl_internal.secret_texts(array[p_variables]) as variable
        ))), true
    )
    select trace.text, bool_and(trace.is_weak) from traces as trace group by trace.text;
$$;

-- The root variables that are secrets. The client sends those that are named like one. But a value
-- may only say where its secret is, as an ARN does. A job that lacks a secret has an empty value.
create or replace function kl_internal.secret_variables(p_variables jsonb)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(jsonb_object_agg(variable.key, variable.value), '{}')
    from jsonb_each(p_variables) as variable
    where (
        select max(kl_internal.secrecy(variable.key, string.value #>> '{}')) < 2
        from jsonb_path_query(variable.value, 'strict $.** ? (@.type() == "string" && @ != "")')
            as string (value)
    ) is not true;
$$;

-- The sensitive strings of all upstream states, and their parts. A certain one is a credential.
create or replace function kl_internal.upstream_strings(p_state_id uuid, p_plan jsonb)
returns table (text text, is_certain boolean)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with direct as materialized (
        select string.* from kl_internal.strings_used_by(array[p_state_id]) as string
        union
        select string.*
        from jsonb_path_query(p_plan, '$.read_secrets[*]') as output (value)
        cross join kl_internal.sensitive_strings('', output.value, p_shortest => 1) as string
    ),
    -- A root in between may no longer have the output that passed a secret on.
    known as materialized (
        select string.*
        from kl_internal.strings_used_by(kl_internal.with_upstreams(p_state_id)) as string
        union
        table direct
    )
    select direct.value, false from direct
    union
    select kl_internal.parts_of_secret(direct.value), false from direct
    union
    select kl_internal.parts_of_secret(known.value), false from known where known.is_secret
    union
    select
        credential.value,
        credential.is_certain and not kl_internal.is_like_name(credential.value)
    from known
    cross join kl_internal.credentials_in(known.value, known.is_secret) as credential
    where length(kl_internal.letters_and_digits(credential.value)) >= 8;
$$;

-- The traces of a state's own secrets: the checksums of all, and the copies of its credentials.
create or replace function kl_internal.own_traces(p_secrets jsonb[])
returns setof text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with secrets as materialized (
        select secret.* from kl_internal.secret_texts(p_secrets) as secret
    )
    select kl_internal.checksum_traces(array(select distinct secret.text from secrets as secret))
    union
    select kl_internal.copy_traces(secret.text)
    from secrets as secret
    where kl_internal.is_credential(secret.name, secret.text);
$$;

-- The masked values of the stored resources, which a scoped plan may lack. A slice gets only its
-- own: a mask would confirm its guess of another slice's secret. After a failed rotation, other
-- objects still have the old secret, so the last 20 versions count.
create or replace function kl_internal.stored_secrets(p_state_id uuid, p_slice text)
returns setof jsonb
language sql stable strict
set search_path = pg_catalog, pg_temp
as $$
    with blocks as materialized (
        select distinct block.config_path, block.type
        from kl_internal.blocks as block
        where block.state_id = p_state_id and block.mode = 'managed'
    ),
    -- Parse no other objects. Terraform before 1.8 stores no marks of a schema.
    marked as materialized (
        select block.config_path, (
            select max(version.version_no) - 20
            from kl_internal.state_versions as version
            where version.state_id = p_state_id
        ) as since
        from blocks as block
        where kl_internal.known_secrets() ? block.type
            or block.config_path in (
                select mark.config_path
                from kl_internal.sensitive_marks as mark
                where mark.state_id = p_state_id and mark.marks <> '[]' and mark.upstream is null
            )
            or block.type in (
                select known.type from kl_internal.type_shapes as known where known.marks <> '[]'
            )
    )
    select kl_internal.secrets_of(content.type, attributes.clear, kl_internal.masked_attributes(
        jsonb_build_object('attributes', attributes.clear), content.type, content.marks
    ))
    from marked as block
    cross join kl_internal.instances_of(p_state_id, block.config_path, block.since) as instance
    cross join lateral kl_internal.content_of(p_state_id, instance.id) as content
    cross join kl_internal.untyped_attributes(content.document) as attributes (clear)
    where instance.path <@ (select (kl_internal.find_slice(p_state_id, p_slice)).writes);
$$;

-- The masked values of one object.
create or replace function kl_internal.secrets_of(p_type text, p_clear jsonb, p_shown jsonb)
returns setof jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_type = 'aws_ssm_parameter' and p_clear ->> 'type' in ('String', 'StringList') then
        return;  -- the provider calls every parameter sensitive
    end if;
    return query select kl_internal.named_secrets('', p_clear, p_shown);
end;
$$;

-- The largest masked values below a field, each with its nearest name other than "value".
create or replace function kl_internal.named_secrets(p_name text, p_clear jsonb, p_shown jsonb)
returns setof jsonb
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_shown = '"(sensitive value)"' then
        return next jsonb_build_object(p_name, p_clear);
    elsif jsonb_typeof(p_shown) = 'object' then
        return query
            select kl_internal.named_secrets(
                -- A parameter or an environment variable has its name beside its value.
                case
                    when field.key in ('value', 'plaintext_value') then coalesce(
                        p_clear ->> 'name', p_clear ->> 'secret_name', p_clear ->> 'key', p_name
                    )
                    else field.key
                end,
                p_clear -> field.key, field.value
            )
            from jsonb_each(p_shown) as field
            where field.value <> p_clear -> field.key;
    elsif jsonb_typeof(p_shown) = 'string' and p_shown <> p_clear then  -- JSON with masked fields
        return query select kl_internal.named_secrets(
            p_name, kl_internal.decoded(p_clear), nullif(kl_internal.decoded(p_shown), p_shown)
        );
    elsif jsonb_typeof(p_shown) = 'array' then
        return query
            select kl_internal.named_secrets(p_name, p_clear -> element.no, p_shown -> element.no)
            from generate_series(0, jsonb_array_length(p_shown) - 1) as element (no);
    end if;
end;
$$;

-- The secrets that a review searches for (traces.sql).
--
-- Terraform does not mark the copy of an upstream output, nor that of a secret which comes from an
-- unmarked variable or a file, and which only a provider marks:
--
--     password = var.login            (masked)
--     triggers = sha256(var.login)    (would confirm a guess)

-- The traces for a plan. p_masked is from kl.mask_plans, and p_variables from secret_variables.
-- Only the strong ones count everywhere. The others are for old values that may copy any field
-- of a secret: one that the plan has read, or one that it masks.
create or replace function kl_internal.traces_of_plan(
    p_state_id  uuid,
    p_plan      jsonb,
    p_masked    jsonb,
    p_variables jsonb,
    out strong  text[],
    out read    text[],
    out masked  text[]
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with given (pair) as materialized (
        select kl_internal.secrets_read_by(p_state_id)
        union
        select jsonb_build_object('secret', jsonb_path_query(p_plan, '$.read_secrets[*]'))
        union
        select p_variables
    ),
    own (pair) as materialized (
        select distinct kl_internal.named_secrets('', side.clear, side.shown)
        from kl_internal.masked_changes(p_plan, p_masked) as change
        cross join lateral (
            values (change.object -> 'before', change.old), (change.object -> 'after', change.new)
        ) as side (clear, shown)
    )
    select
        kl_internal.traces_of(p_least => 3, p_secrets => array(
            table given
            union table own
            union select kl_internal.stored_secrets(p_state_id, concat(p_plan ->> 'slice'))
        )) || array(select left(jsonb_array_elements_text(p_plan -> 'checksums'), 8)),
        kl_internal.traces_of(array(table given), p_least => 1),
        kl_internal.traces_of(array(table own), p_least => 1);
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
        select max(kl_internal.secrecy(variable.key, string.value #>> '{}'))
            < kl_internal.level('probable')
        from jsonb_path_query(variable.value, 'strict $.** ? (@.type() == "string" && @ != "")')
            as string (value)
    ) is not true;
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
    select kl_internal.named_secrets('', attributes.clear, kl_internal.masked_attributes(
        jsonb_build_object('attributes', attributes.clear), content.type, content.marks
    ))
    from marked as block
    cross join kl_internal.instances_of(p_state_id, block.config_path, block.since) as instance
    cross join lateral kl_internal.content_of(p_state_id, instance.id) as content
    cross join kl_internal.untyped_attributes(content.document) as attributes (clear)
    where instance.path <@ (select (kl_internal.find_slice(p_state_id, p_slice)).writes);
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

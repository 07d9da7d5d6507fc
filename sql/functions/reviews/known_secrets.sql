-- Collect the secrets whose copies and checksums a review must mask. traces.sql does the search.
--
-- Terraform does not mark copies of an upstream state's sensitive output, or copies of a secret
-- from an unmarked variable or a file. In the second case, only the attribute that the provider
-- calls sensitive is masked:
--
--     password = var.login            (masked)
--     triggers = sha256(var.login)    (visible, so a reviewer could test guesses of the password)

-- The traces (search strings, see traces.sql) of the secrets that a plan may contain. p_masked is
-- the result of kl.mask_plans, and p_variables the result of secret_variables.
--
-- - strong: checksums of all known secrets, and copies of credentials. They do not match by chance,
--   so a match masks any old or new value.
-- - read: all traces of the secrets that the plan reads, such as upstream outputs and variables.
-- - masked: all traces of the values that are masked in the plan itself.
--
-- The arrays "read" and "masked" include harmless fields of a secret, such as a host. So
-- mask_changes applies these two only to old values that may have been derived from a secret.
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
        -- p_least => 3 selects only checksums and credentials, and 1 selects all traces. The plan's
        -- "checksums" are SHA-1 hashes from the client, because PostgreSQL has no SHA-1.
        kl_internal.traces_of(p_least => 3, p_secrets => array(
            table given
            union table own
            union select kl_internal.stored_secrets(p_state_id, concat(p_plan ->> 'slice'))
        )) || array(select left(jsonb_array_elements_text(p_plan -> 'checksums'), 8)),
        kl_internal.traces_of(array(table given), p_least => 1),
        kl_internal.traces_of(array(table own), p_least => 1);
$$;

-- Return the entries of p_variables, {"name": value, ...}, that hold secrets. The client sends
-- every root variable that is named like a secret. A variable is dropped if all its strings are
-- settings or references to a secret, such as an ARN. An empty variable stays, because a CI job
-- without access to a secret passes an empty value.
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

-- Return the real values that are masked in a state's stored resources, each as {"name": value}.
-- They are read from the state, because a scoped plan may not include these resources. For a slice
-- (p_slice), return only its own secrets, so that a caller who is limited to it cannot plan a guess
-- of another slice's secret and see whether it is masked. The last 20 versions are read, because
-- other objects still hold the old secret after a failed rotation.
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
    -- Select the blocks that may have secrets, so that only their objects are parsed: blocks with a
    -- stored mark, and blocks whose type has a sensitive attribute. Stored marks are not enough,
    -- because Terraform before 1.8 does not store the marks that come from a provider's schema.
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

-- Return the outermost values in p_clear that its masked copy, p_shown, hides, each as
-- {"name": value}. The name is the nearest enclosing key, or else p_name. The keys "value" and
-- "plaintext_value" are replaced by the name in a sibling field, or else by their parent's name.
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
                -- Take the name of a parameter or an environment variable from a sibling field, as
                -- in {"name": "DB_PASS", "value": "x"}.
                case
                    when field.key = 'value' and p_clear ? 'path'
                        and kl_internal.secret_step(p_clear) is not null
                        then kl_internal.secret_step(p_clear)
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

-- Mask the values whose names suggest a secret; secrecy.sql classifies the names. These are the
-- recognized forms, and what is masked in each:
--
--     {"DB_PASS": "x"}                            the value
--     {"name": "DB_PASS", "value": "x"}           the value
--     {"path": "db/password", "value": "x"}       the value
--     {"kind": "Secret", "data": {"a": "x"}}      each value of data and stringData
--     any of these in a JSON-encoded string       that value, in a string that is still JSON
--     DB_PASS=x, db_pass: x, pg://app:x@db        the whole string
--     --password x, PASSWORD 'x', -u app:x        the whole string (password_syntax.sql)
--     Bearer x, under any name                    the whole string (announced_secrets.sql)
--
-- These values are masked even if the provider's schema does not call them sensitive, because no
-- schema flags a single key of a map, or a field of a computed block.

-- Return p_value with the values that are named like a secret masked, along with their copies.
-- p_type is the resource type, or '' for an output. p_name is the name of an output, or '' for the
-- attributes of a resource.
create or replace function kl_internal.mask_named(p_value jsonb, p_type text, p_name text)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
set jit = off
as $$
declare
    -- The field that is exempt from masking by name. In an ExternalSecret or a Google resource,
    -- this field holds only the name of a secret that is stored elsewhere.
    v_naming_field constant text := case
        when p_value #>> '{manifest,value,kind}' in ('ExternalSecret', 'ClusterExternalSecret')
            then 'secretKey'
        when p_type ^@ 'google_' then 'secret'
    end;
    v_text  constant text := p_name || ' ' || p_value::text;
    v_named record;
begin
    if (kl_internal.has_stem(v_text) and kl_internal.may_name_secret(v_text)) is not true then
        return p_value;
    end if;
    v_named := kl_internal.mask_named_part(p_value, p_name, p_type <> '', v_naming_field, 50);
    if v_named.secrets = '{}' then
        return v_named.shown;
    end if;
    return kl_internal.mask_copies(v_named.shown, v_named.secrets);
end;
$$;

-- A prefilter that avoids traversing most objects and fields. It is false if a JSON text has no
-- name that suggests a secret, no URL with a password, and no recognizable credential. Inlined.
create or replace function kl_internal.may_name_secret(p_text text)
returns boolean
language sql immutable parallel safe
as $$
    select replace(replace(replace(replace(
        lower(p_text collate "C"), '": "(sensitive value)"', 'x'),
        -- Ignore these two names, which are frequent and never name a secret.
        '"key": ', 'x'), 'http_tokens', 'x'),
        -- Ignore "key" in the ARN of a KMS key too, because no name ends before a slash. The
        -- exception is a text with Unicode escapes, which could hide a name from this prefilter.
        ':key/', case when strpos(p_text, '\u') = 0 then ':x/' else ':key/' end
    ) ~ (
        '(?x)' || kl_internal.hinted_name()
        -- The name must end here. Skip a JSON key whose value is null, a Boolean or empty.
        || '(?: [^a-z_"] | "[^:] | ":[^\ ] | ":\ (?: [^"[nft] | "[^"] | \[[^]] ) )'
        || '| :\\*/\\*/ [^/:\s"]* : [^@\s"]+ @'
        || '| bearer[\ \\%+] | private\ key'
        || '|' || kl_internal.password_syntax_hint()
    );
$$;

-- Whether a text has a fragment, such as "pass" or "key", of a secret's name or of a credential.
-- This prefilter is coarser and much faster than may_name_secret. It uses one regular expression,
-- which scans the text once, whereas LIKE ANY would scan it for each pattern. Inlined.
create or replace function kl_internal.has_stem(p_text text)
returns boolean
language sql immutable parallel safe
as $$
    select lower(p_text collate "C") ~ (
        'pass|pw|secret|token|key|string|sig|dsn|hook|credential|@|bearer|psk|basic|'
        || kl_internal.password_syntax_hint()
    );
$$;

-- A regular expression, in expanded syntax, for the name endings that may indicate a secret.
create or replace function kl_internal.hinted_name()
returns text
language sql immutable parallel safe
as $$
    select '(?:' || kl_internal.name_pattern('hint') || ')'
        || '(?:' || kl_internal.name_pattern('variant') || ')?';
$$;

-- The recursive step of mask_named, for one value and its name. Returns the masked value in shown,
-- and the values whose copies must be masked too in secrets.
-- - p_is_attribute: true if p_name is the value's own key (not taken from a sibling or parent), and
--   the value is in neither an output nor a JSON-encoded string. is_named_secret then needs less
--   evidence to mask a string.
-- - p_naming_field: a field name that does not indicate a secret in this object, or null.
-- - p_levels: how many more levels of nesting to descend.
-- This runs for every field that may hold a secret, so it uses loops and inherits the search_path
-- of mask_named. Starting a query or setting search_path would take longer than the work.
create or replace function kl_internal.mask_named_part(
    p_value        jsonb,
    p_name         text,
    p_is_attribute boolean,
    p_naming_field text,
    p_levels       integer,
    out shown      jsonb,
    out secrets    jsonb[]
)
language plpgsql immutable parallel safe
as $$
declare
    v_kind     constant text := jsonb_typeof(p_value);
    v_is_map   boolean;
    v_field    record;
    v_element  jsonb;
    v_part     record;
    v_secret   jsonb;
    v_elements jsonb[] := '{}';
    v_fields   text[] := '{}';  -- each as "key": value
begin
    shown := p_value;
    secrets := '{}';
    -- Stop at a depth that providers do not reach, and mask the remaining value as a whole.
    if p_levels = 0 then
        shown := '"(sensitive value)"';
        secrets := array(select kl_internal.hidden_values(p_value, shown));
    elsif v_kind = 'object' then
        v_is_map := kl_internal.is_map_of_secrets(p_value, p_name);
        for v_field in
            select * from kl_internal.named_fields(p_value, p_name, v_is_map)
        loop
            v_part := kl_internal.mask_named_part(
                v_field.value, coalesce(nullif(v_field.name, p_naming_field), ''),
                p_is_attribute
                    and (v_field.name = v_field.key or jsonb_typeof(v_field.value) <> 'string'),
                p_naming_field, p_levels - 1
            );
            continue when v_part.shown = v_field.value;
            v_fields := v_fields || (to_jsonb(v_field.key)::text || ':' || v_part.shown::text);
            foreach v_secret in array v_part.secrets loop
                secrets := secrets || v_secret;
            end loop;
        end loop;
        if v_fields <> '{}' then
            shown := shown || ('{' || array_to_string(v_fields, ',') || '}')::jsonb;
        end if;
        -- This comes last, so that the loop has seen the values under names such as "password".
        if p_value ->> 'kind' = 'Secret' then
            v_part := kl_internal.mask_secret_data(shown);
            shown := v_part.shown;
            secrets := secrets || v_part.secrets;
        end if;
    elsif v_kind = 'array' then
        for v_no in 0 .. jsonb_array_length(p_value) - 1 loop
            v_element := p_value -> v_no;
            if kl_internal.is_secret_argument(p_value, v_no) then
                v_element := '"(sensitive value)"';
            elsif kl_internal.has_stem(p_name || v_element::text) then
                -- Classify a string by the name of its list. An object is a nested block, so only
                -- the names of its own fields count.
                v_part := kl_internal.mask_named_part(
                    v_element, case jsonb_typeof(v_element) when 'object' then '' else p_name end,
                    p_is_attribute and jsonb_typeof(v_element) <> 'string',
                    p_naming_field, p_levels - 1
                );
                v_element := v_part.shown;
                foreach v_secret in array v_part.secrets loop
                    secrets := secrets || v_secret;
                end loop;
            end if;
            v_elements := v_elements || v_element;
        end loop;
        shown := to_jsonb(v_elements);
    elsif kl_internal.is_named_secret(p_name, p_value, p_is_attribute) then
        shown := '"(sensitive value)"';
        -- Do not search for copies of a short or word-like value, such as "postgres", which would
        -- mask images and ARNs. The exception is an attribute with a name that providers use for
        -- secrets (a "core" name), such as password.
        if length(p_value #>> '{}') >= 8 and not kl_internal.is_like_name(p_value #>> '{}')
            or p_is_attribute and lower(p_name collate "C") ~ kl_internal.name_ending('core')
        then
            secrets := array[p_value];
        end if;
    elsif v_kind = 'string' and kl_internal.may_name_secret(p_value::text) then
        v_part := kl_internal.mask_named_string(p_value #>> '{}', p_levels - 1);
        shown := v_part.shown;
        secrets := v_part.secrets;
    end if;
end;
$$;

-- Whether a string or number is masked because of its name. The required level (secrecy.sql) is
-- lowest for a string attribute, and highest for a number. Inlined.
create or replace function kl_internal.is_named_secret(
    p_name         text,
    p_value        jsonb,
    p_is_attribute boolean
)
returns boolean
language sql immutable parallel safe
as $$
    select jsonb_typeof(p_value) in ('string', 'number') and p_value <> '"(sensitive value)"'
        and kl_internal.has_stem(p_name)
        and kl_internal.secrecy(p_name, p_value #>> '{}') >= case
            -- Mask a number only if it is named like a password. Under a name such as "token", a
            -- number is a limit or a lifetime.
            when jsonb_typeof(p_value) = 'number' then kl_internal.level('password')
            when p_is_attribute then kl_internal.level('probable')
            else kl_internal.level('secret')
        end;
$$;

-- Whether a JSON object is a map of secrets, such as passwords = {ann = "x"}. Its name, p_name,
-- must suggest a secret. If that name is singular, every key must also be neutral: it suggests
-- neither a secret nor an identifier. So secret = {secretName = "db"} is not a map of secrets.
create or replace function kl_internal.is_map_of_secrets(p_object jsonb, p_name text)
returns boolean
language plpgsql immutable parallel safe
as $$
begin
    if not kl_internal.has_stem(p_name)
        or kl_internal.secrecy(p_name, null) < kl_internal.level('secret')
    then
        return false;
    end if;
    return lower(p_name) ~ kl_internal.name_ending('plural') or not exists (
        select
        from jsonb_object_keys(p_object) as field (key)
        where kl_internal.secrecy(field.key, null) <> kl_internal.level('neutral')
    );
end;
$$;

-- Return those fields of the JSON object p_object, named p_name, that may hold a secret, each with
-- the name by which to classify it. p_is_map is the result of is_map_of_secrets. Inlined.
create or replace function kl_internal.named_fields(p_object jsonb, p_name text, p_is_map boolean)
returns table (key text, name text, value jsonb)
language sql immutable parallel safe
as $$
    select
        field.key,
        case
            -- A path counts only if it names a secret, so that it never outranks another name.
            when field.key in ('value', 'Value') and p_object ? 'path'
                and kl_internal.secret_step(p_object) is not null
                then kl_internal.secret_step(p_object)
            -- A field "value" takes its name from a sibling such as "name", or else from its
            -- parent, as in {"DB_PASS": {"value": "x"}}.
            when field.key in ('value', 'Value') then coalesce(
                p_object ->> 'name', p_object ->> 'Name', p_object ->> 'key', p_object ->> 'Key',
                p_object ->> 'variable_name', p_name
            )
            when kl_internal.paired_name(p_object, field.key) is not null
                then kl_internal.paired_name(p_object, field.key)
            -- In a map of secrets, use the map's name for a key that suggests no secret itself.
            when p_is_map and jsonb_typeof(field.value) <> 'object'
                and kl_internal.secrecy(field.key, null) < kl_internal.level('probable') then p_name
            else field.key
        end,
        field.value
    from jsonb_each(p_object) as field
    where p_is_map or right(field.key, 5) in ('value', 'Value') or (
        kl_internal.has_stem(field.key || field.value::text)
        and kl_internal.may_name_secret(field.key || ' ' || field.value::text)
    );
$$;

-- The name that a JSON object gives its field p_key, if that is one half of a pair such as
-- header_name and header_value, and if the name suggests a secret. Otherwise null.
create or replace function kl_internal.paired_name(p_object jsonb, p_key text)
returns text
language plpgsql immutable parallel safe
as $$
declare
    v_stem constant text := left(p_key, -5);
    v_name constant text := case right(p_key, 5)
        when 'value' then coalesce(p_object ->> (v_stem || 'name'), p_object ->> (v_stem || 'key'))
        when 'Value' then coalesce(p_object ->> (v_stem || 'Name'), p_object ->> (v_stem || 'Key'))
    end;
begin
    if v_name is not null and kl_internal.secrecy(v_name, null) >= kl_internal.level('secret') then
        return v_name;
    end if;
    return null;
end;
$$;

-- The step of a JSON object's field "path" that makes its field "value" a secret, or null. For a
-- key of Consul at shop/password/db, that is "password".
create or replace function kl_internal.secret_step(p_object jsonb)
returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select step.name
    from string_to_table(p_object ->> 'path', '/') as step (name)
    where jsonb_typeof(p_object -> 'path') = 'string'
        and kl_internal.secrecy(step.name, null) >= kl_internal.level('secret')
    order by kl_internal.secrecy(step.name, null) desc
    limit 1;
$$;

-- Mask the secrets inside a string whose own name does not suggest one. In JSON, only the secret
-- fields are masked, which changes the white space and the order of keys. Any other string with a
-- secret is masked as a whole. Returns the masked string in shown, and the values whose copies must
-- be masked too in secrets.
create or replace function kl_internal.mask_named_string(
    p_text      text,
    p_levels    integer,
    out shown   jsonb,
    out secrets jsonb[]
)
language plpgsql immutable parallel safe
as $$
declare
    v_document jsonb;
    v_masked   record;
begin
    shown := to_jsonb(p_text);
    secrets := '{}';
    if p_text ~ '^\s*[[{"]' then
        begin
            v_document := kl_internal.whole_jsonb(p_text::json);
        exception
            when data_exception or program_limit_exceeded then
                null;  -- not valid JSON, so treat it as plain text
        end;
    end if;
    if v_document is null then
        if kl_internal.announces_secret(p_text) or kl_internal.assigns_secret(p_text)
            or kl_internal.has_secret_manifest(p_text)
        then
            shown := '"(sensitive value)"';
        end if;
        return;
    end if;
    v_masked := kl_internal.mask_named_part(v_document, '', false, null, p_levels);
    if v_masked.shown <> v_document then
        secrets := v_masked.secrets;
        shown := to_jsonb(kl_internal.mask_copies(v_masked.shown, secrets)::text);
    end if;
end;
$$;

-- Whether a text assigns a secret to a name, or has a URL with a password.
create or replace function kl_internal.assigns_secret(p_text text)
returns boolean
language plpgsql immutable parallel safe
as $$
declare
    -- Capture the password in ://USER:PASSWORD@. Do not match after a port, as in
    -- ://host:5000/app:v1@sha256, because neither a port nor the tag of an image is a password.
    v_in_url constant text := '://[^/:\s"]*:(?!\d+[/?,;])([^@\s"]+)@';
begin
    return exists (
        select
        from kl_internal.assignments(p_text) as outermost
        cross join lateral (
            select outermost.name, outermost.value
            -- Also check the assignments inside a value, as in DSN="host=db password=x".
            union all
            select nested.name, nested.value from kl_internal.assignments(outermost.value) as nested
        ) as assignment
        where assignment.value <> '' and assignment.name <> 'key'
            and kl_internal.secrecy(assignment.name, assignment.value)
                >= kl_internal.level('secret')
    ) or exists (
        select
        from regexp_matches(p_text, v_in_url, 'g') as url (match)
        where kl_internal.secrecy('password', url.match[1]) >= kl_internal.level('secret')
    );
end;
$$;

-- The assignments, such as DB_PASS=x, whose names may indicate a secret, in a script, a YAML
-- document or a connection string. An unquoted value ends after its first word. Inlined.
create or replace function kl_internal.assignments(p_text text)
returns table (name text, value text)
language sql immutable parallel safe
as $$
    select
        assignment.match[1],
        rtrim(coalesce(assignment.match[2], assignment.match[3], assignment.match[4]), '\')
    from regexp_matches(
        p_text,
        '(?ix) ( [\w.-]* ' || kl_internal.hinted_name() || ')' || $pattern$
            # The value may be on a line after its name.
            (?: \\*["']? (?:[ \t]+\#[^\n]{0,200}\n)? [\s,:]+ \\*["']? value )?
            (?:
                (?:\\*["'])? \]? [ \t]* (?::=|=>|=) [ \t]*
                | (?: \\*["'] [ \t]*: | [ \t]*:[ \t] (?![ \t]*\#) )  # no ARN, and no comment
                    # Skip an anchor of YAML: "&db VALUE", or "&db" before a block.
                    [ \t]* (?:&[\w-]+[ \t]+)? (?! &[a-z_-]+\d?[ \t]*\r?\n | &[\w-]+[ \t]+[^\s\#] )
            )
            (?:
                \\*" ([^"\n]*) | ' ([^'\n]*)
                # A value may start with ampersands, unlike the empty one in ?password=&user=ann.
                | ( (?: &+(?![a-z_.-]+\d?=|amp;) )? [^\s"'\\=;&,] [^\s"';&,]* )
            )
        $pattern$,
        'g'
    ) as assignment (match)
    union all
    select named.name, named.value from kl_internal.values_named_by_syntax(p_text) as named;
$$;

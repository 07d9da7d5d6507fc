-- How kl.scrub_state recognizes a secret in documents whose strings may be nested JSON.

-- Return two search patterns for the secret p_text, which may be stored with JSON escapes:
-- 1. A substring that escaping leaves unchanged, or '', to skip most documents cheaply.
-- 2. A regular expression that matches the secret at any depth of escaping.
-- Raises KL001 for a string that is unsafe to replace.
create or replace function kl_internal.text_forms(p_text text)
returns text[]
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_text    text := p_text;
    v_pem     text[];  -- the BEGIN line, the body and the END line
    v_pattern text;
begin
    -- In a multi-line secret, let any white space match, because YAML indents and folds such a
    -- string, and Windows changes its line endings.
    if v_text ~ '[\r\n]' then
        v_text := btrim(regexp_replace(v_text, '[ \t\r\n]+', E'\n', 'g'), E'\n');
    end if;
    if length(v_text) >= 6 is not true then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'the string to scrub needs at least 6 characters; a shorter one could match '
                'unrelated values';
    end if;
    -- Refuse an incomplete PEM block. Replacing only the start of a key would leave its remainder
    -- in the state, where a later search for the whole key would not find it.
    if regexp_count(p_text, '-----BEGIN ') > regexp_count(p_text, '-----END ') then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'the string to scrub has a BEGIN line without an END line; pass the whole '
                'key, as in: kl scrub STATE <key.pem';
    end if;

    v_pem := regexp_match(v_text, '^(-----BEGIN[^-]+-----\n)([^-]{32,})(\n-----END[^-]+-----)$');
    if v_pem is null then
        v_pattern := kl_internal.text_pattern(v_text);
    else
        -- Make the BEGIN and END lines optional, because some APIs take only the body of a key.
        v_text := v_pem[2];
        v_pattern := format(
            '(?:%s)?%s(?:%s)?', kl_internal.text_pattern(v_pem[1]),
            kl_internal.text_pattern(v_text), kl_internal.text_pattern(v_pem[3])
        );
    end if;
    return array[coalesce(substring(v_text, '[A-Za-z0-9 !#$%*,.:;=?@_-]{4,}'), ''), v_pattern];
end;
$$;

-- Return a regular expression that matches p_text in a JSON string, however often it was escaped. A
-- line feed in p_text matches any amount of white space, including none.
create or replace function kl_internal.text_pattern(p_text text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select
        string_agg(case
            when c.char ~ '[A-Za-z0-9]' then c.char
            when c.char ~ '[ !#$%*,.:;=?@_-]' then '\' || c.char
            when c.char = '\' then '(?:\\\\)+'
            when c.char = '"' then '\\+(?:"|u0022)'
            when c.char = E'\n' then '(?:\\* |\\+(?:[nrt]|u000[9aAdD]))*'
            else format('(?:\\*\%s|\\+(?:%s))', c.char, concat_ws(
                '|', nullif(substr('btnvfr', ascii(c.char) - 7, 1), ''), u.escapes
            ))
        end, '' order by c.no)
    from regexp_split_to_table(p_text, '') with ordinality as c (char, no)
    cross join lateral (
        select string_agg(format('u(?:%s|%s)', h.hex, upper(h.hex)), '\\+' order by n.no)
        from unnest(case
            when ascii(c.char) < 65536 then array[ascii(c.char)]
            -- JSON escapes a character above U+FFFF as a UTF-16 surrogate pair.
            else array[55232 + ascii(c.char) / 1024, 56320 + ascii(c.char) % 1024]
        end) with ordinality as n (code, no)
        cross join lateral lpad(to_hex(n.code), 4, '0') as h (hex)
    ) as u (escapes);
$$;

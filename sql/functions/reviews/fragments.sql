-- Find what a configuration has cut out of a secret, when that configuration is not at hand.
--
-- Functions such as substr, split, regex, replace and strrev keep some neighbouring characters of
-- their argument. So a value is split into fragments, and each is looked up in the secrets.
--
-- Example: "user:Q7XK" has the fragments "user" and "q7xk". The second is in the secret "Zq7xK2m9".
--
-- Only use secrets that the author of the value already has. Otherwise each answer would confirm a
-- few characters, and the answers together would spell the secret out.

-- Whether p_value has a fragment of a secret that p_public lacks. p_secrets is from searchable.
create or replace function kl_internal.has_fragment(p_value jsonb, p_public jsonb, p_secrets text[])
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_found text[];
begin
    if coalesce(p_secrets, '{}') = '{}' then
        return false;
    end if;
    v_found := array(
        select fragment.text
        from (
            select kl_internal.tokens_of(p_value)
            except
            select kl_internal.tokens_of(p_public)
        ) as token (text)
        cross join kl_internal.fragments_of(token.text) as fragment (text)
        join unnest(p_secrets) as secret (text) on strpos(secret.text, fragment.text) > 0
        -- A certificate has many a short word by chance.
        where length(fragment.text) >= 6 or length(secret.text) <= 200
    );
    return v_found <> '{}' and exists (
        select unnest(v_found)
        except
        select kl_internal.fragments_of(kl_internal.tokens_of(p_public))
    );
end;
$$;

-- The letters and digits of each secret, forward and backward.
create or replace function kl_internal.searchable(p_secrets text[])
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(array_agg(distinct form.text), '{}')
    from unnest(p_secrets) as secret (text)
    cross join kl_internal.letters_and_digits(secret.text) as letters (text)
    cross join unnest(array[letters.text, reverse(letters.text)]) as form (text)
    where form.text <> '';
$$;

-- The keys and the text of a value, split at spaces and quotes.
create or replace function kl_internal.tokens_of(p_value jsonb)
returns setof text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select regexp_split_to_table(p_value::text, '\(sensitive value\)|\\+[nrt]|[\s"'']+');
$$;

-- Each 8 consecutive letters and digits of a token, and its shorter words of at least 4.
create or replace function kl_internal.fragments_of(p_token text)
returns setof text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select run.match[1]
    from kl_internal.letters_and_digits(p_token) as letters (text)
    cross join generate_series(1, least(8, length(letters.text) - 7)) as shift (start)
    cross join regexp_matches(substr(letters.text, shift.start), '.{8}', 'g') as run (match)
    union
    select letters.text
    -- A password may have punctuation, and the groups of a UUID are no words.
    from unnest(array['[=:@,;/]', '[0-9a-f-]{36}|[^A-Za-z0-9]']) as delimiter (pattern)
    cross join regexp_split_to_table(p_token, delimiter.pattern) as word (text)
    cross join kl_internal.letters_and_digits(word.text) as letters (text)
    where length(letters.text) between 4 and 7;
$$;

-- The parts of a sensitive string that grant access. A URL or a document also has names, such as
-- "production" or "readonly", which unrelated values share. p_is_secret is false for a field of a
-- sensitive object that is not named like a secret. A part is not certain if only its name or only
-- its randomness suggests it.
create or replace function kl_internal.credentials_in(p_string text, p_is_secret boolean)
returns table (value text, is_certain boolean)
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_compound constant text := '\n.|://|^\s*[[{]\s*["{]|^[A-Za-z _]{3,}=.*[;& ]\w+=|^arn:'
        '|^/[a-z]+/|[a-z0-9-]{3}\.[a-z]{2,8}(:\d+|/|$)';
    -- ARNs and certificates, the latter also in base64.
    v_public   constant text := '\marn:[^\s"]+|BEGIN CERTIFICATE-+[^-]+'
        '|LS0tLS1CRUdJTiBDRVJU[^\s"]*';
    v_in_url   constant text := ':([^:@/\s]+)@';
    v_text     text;
begin
    foreach v_text in array array_remove(array[p_string, kl_internal.from_base64(p_string)], null)
    loop
        if p_is_secret and v_text !~ v_compound then
            return query select v_text, true;
            continue;
        end if;
        v_text := regexp_replace(v_text, v_public, ' ', 'g');
        v_text := regexp_replace(v_text, '([A-Za-z0-9+/]{64})\r?\n', '\1', 'g');  -- as in PEM
        return query
            select (regexp_matches(v_text, v_in_url, 'g'))[1], true
            union
            select named.value, kl_internal.looks_random(named.value)
            from kl_internal.assignments(v_text) as named
            where kl_internal.secrecy(named.name, null) >= 1
            union
            select run.match[1], false
            from regexp_matches(v_text, '[A-Za-z0-9+/]{100,}|[^\s"''=:@,;&?/._-]{12,}', 'g')
                as run (match)
            where kl_internal.looks_random(run.match[1]);
    end loop;
end;
$$;

-- Unlike a name, a commit or the ID of a cloud object, a generated secret mixes both cases with
-- digits, and has few words.
create or replace function kl_internal.looks_random(p_text text)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select (p_text ~ '^[0-9a-f]{32,}$' and length(p_text) <> 40) or (
        p_text ~ '[a-z][A-Z0-9]' and p_text ~ '\d[A-Z]|[A-Z]\d'
        and length(regexp_replace(p_text, '[A-Z]?[a-z]{3,}|[_-]', '', 'g')) >= 8
    );
$$;

-- A value without its numbers and ordinary words, which a secret may have by chance.
create or replace function kl_internal.without_words(p_value jsonb)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select to_jsonb(regexp_replace(
        p_value::text, '(?<![A-Za-z0-9])([A-Z]?[a-z]{3,12}|\d{3,12})(?![A-Za-z0-9])', ' ', 'g'
    ));
$$;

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

-- The keys and the text of a value, split at spaces and quotes, with any base64 also decoded.
create or replace function kl_internal.tokens_of(p_value jsonb)
returns setof text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    with whole (text) as materialized (
        select regexp_replace(p_value::text, '\(sensitive value\)|\\+[nrt]', ' ', 'g')
    )
    select regexp_split_to_table(whole.text, '[\s"'']+') from whole
    union
    select regexp_split_to_table(kl_internal.from_base64(encoded.match[1]), '[\s"'']+')
    from whole
    cross join regexp_matches(whole.text, '[A-Za-z0-9+/]{6,}=*', 'g') as encoded (match);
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

-- The text that a string encodes in base64. Null for any other string, and for binary data.
create or replace function kl_internal.from_base64(p_text text)
returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if length(p_text) % 4 <> 0 or p_text !~ '^[A-Za-z0-9+/]+={0,2}$' then
        return null;
    end if;
    begin
        return convert_from(decode(p_text, 'base64'), 'UTF8');
    exception
        when data_exception then
            return null;
    end;
end;
$$;

-- A secret without its host names, ARNs, numbers and ordinary words, except the password of a URL.
-- Unrelated names share those, such as "production" or a region.
create or replace function kl_internal.random_parts(p_secret text)
returns setof text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place  constant text := 'arn:\S+|[\w-]+(\.[\w-]+)*\.[a-z]{2,8}\M';
    v_word   constant text := '[A-Z]?[a-z]{1,12}([A-Z][a-z]{2,12})*|[A-Z]{1,12}|\d+';
    v_inside constant text := '[^\s"''=:@,;/?&._-]';
begin
    return next substring(p_secret, '://[^:/@]*:([^@]+)@');
    return query select regexp_split_to_table(
        p_secret, format('%s|(?<!%3$s)(%2$s)(?!%3$s)', v_place, v_word, v_inside)
    );
end;
$$;

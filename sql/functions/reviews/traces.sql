-- Search the values of a plan for known secrets (known_secrets.sql).
--
-- A *trace* is a search string for one form in which Terraform's functions can pass on a whole
-- secret: a plain copy, base64 or a checksum. Values and traces are first reduced to lower-case
-- letters and digits. So JSON and URL escapes, YAML indentation or a change of case cannot hide a
-- copy.

-- One row for each trace that occurs in a value. no is the value's position in p_values, from 1.
create or replace function kl_internal.find_traces(p_values jsonb[], p_traces text[])
returns table (no bigint, trace text)
language sql stable
set search_path = pg_catalog, pg_temp
-- Avoid a merge join: the planner cannot estimate the rows of generate_series, and would sort them.
set enable_mergejoin = off
as $$
    with texts as materialized (
        select given.no, given.value, kl_internal.letters_and_digits(given.value::text)::bytea
        from unnest(p_values) with ordinality as given (value, no)
        where p_traces <> '{}'
            and jsonb_typeof(given.value) not in ('null', 'boolean')
            and given.value #>> '{}' <> all (kl_internal.placeholders())
    )
    -- Join each 8-character substring of a value to the traces that start with it, then compare the
    -- whole trace. As a hash join, this takes the same time for any number of traces. The second
    -- branch of the union handles shorter traces, and traces in JSON quotes (see copy_traces).
    select text.no, trace.text
    from (
        select
            text.no, text.letters, generate_series(1, length(text.letters) - 7) as start
        from texts as text (no, value, letters)
    ) as text
    join unnest(p_traces) as trace (text)
        on substr(text.letters, text.start, 8) = substr(convert_to(trace.text, 'UTF8'), 1, 8)
        and substr(text.letters, text.start, length(trace.text)) = convert_to(trace.text, 'UTF8')
    union
    select text.no, trace.text
    from unnest(p_traces) as trace (text)
    join texts as text (no, value, letters) on case
        when trace.text ^@ '"' then strpos(text.value::text, trace.text) > 0
        else position(convert_to(trace.text, 'UTF8') in text.letters) > 0
    end
    where length(trace.text) < 8 or trace.text ^@ '"';
$$;

-- The traces of some secrets, each given as {"name": value}. p_least is the minimum strength, which
-- says how unlikely an accidental match is:
--
--   3  a checksum, or a copy of a credential. No value contains these by chance.
--   2  a copy of a whole secret, or of a field whose name or value suggests a secret.
--   1  a copy of any other field of 8 or more characters, such as a host beside a password.
create or replace function kl_internal.traces_of(p_secrets jsonb[], p_least integer)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with secrets as materialized (
        select secret.* from kl_internal.secret_texts(p_secrets) as secret
    )
    select array(
        select kl_internal.checksum_traces(array(select secret.text from secrets as secret))
        union all
        select kl_internal.copy_traces(left(secret.text, 1000))  -- a prefix identifies the secret
        from secrets as secret
        where (p_least <= 1 and length(secret.text) >= 8)
            or (p_least <= 2 and not secret.is_field)
            or (
                p_least <= 2
                and kl_internal.secrecy(secret.name, secret.text) >= kl_internal.level('possible')
            )
            or (p_least <= 2 and kl_internal.is_credential('secret', secret.text))
            or kl_internal.is_credential(secret.name, secret.text)
    );
$$;

-- The traces of a secret's copies: plain, and in base64 at each of the three possible byte offsets.
-- If a secret has fewer than 4 letters and digits, its plain trace is the secret in JSON quotes,
-- which matches only a whole string: "ab" does not match "table".
create or replace function kl_internal.copy_traces(p_secret text)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_bytes   constant bytea := convert_to(p_secret, 'UTF8');
    v_letters constant text := kl_internal.letters_and_digits(to_json(p_secret)::text);
    v_length  integer;
begin
    return next case when length(v_letters) >= 4 then v_letters else to_json(p_secret)::text end;
    -- Add a trace that keeps the characters after a % or a backslash. For example, the secret
    -- pass%41 is reduced to pass, because %41 looks like an escape. But its URL-encoded copy,
    -- pass%2541, is reduced to pass41.
    if length(v_letters) >= 4 and p_secret ~ '[%\\]' then
        return next kl_internal.letters_and_digits(to_json(translate(p_secret, '%\', '  '))::text);
    end if;
    if length(v_bytes) < 8 then
        return next to_json(encode(v_bytes, 'base64'))::text;
    end if;
    for v_start in 1 .. 3 loop
        v_length := (length(v_bytes) - v_start + 1) / 3 * 3;
        continue when v_length < 6;
        return next kl_internal.letters_and_digits(
            encode(substr(v_bytes, v_start, v_length), 'base64')
        );
    end loop;
end;
$$;

-- Return the traces of the secrets' SHA-256, SHA-512 and MD5 checksums: the first 8 characters, in
-- hexadecimal and in base64. PostgreSQL has no SHA-1, so the client sends the SHA-1 checksums.
create or replace function kl_internal.checksum_traces(p_secrets text[])
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_has_md5 boolean;
begin
    begin
        v_has_md5 := md5(p_secrets[1]) is not null;
    exception
        when internal_error then  -- md5 fails in FIPS mode, so omit the MD5 traces
            v_has_md5 := false;
    end;
    return query
        select left(kl_internal.letters_and_digits(encode(digest.bytes, encoding.name)), 8)
        from unnest(p_secrets) as secret (text)
        cross join convert_to(secret.text, 'UTF8') as plain (bytes)
        cross join unnest(array[
            sha256(plain.bytes), sha512(plain.bytes),
            case when v_has_md5 then decode(md5(plain.bytes), 'hex') end
        ]) as digest (bytes)
        cross join unnest('{hex,base64}'::text[]) as encoding (name)
        where digest.bytes is not null;
end;
$$;

-- Reduce a JSON text to lower-case letters and digits, without JSON and URL escapes. For example,
-- both "Ab c" and "ab%20c" become abc.
create or replace function kl_internal.letters_and_digits(p_text text)
returns text
language sql immutable
as $$
    select lower(regexp_replace(
        p_text collate "C", '(?:\\+(?:u00..|[nrt])|%[0-9A-F]{2}|[^A-Za-z0-9])+', '', 'g'
    )) collate "default";
$$;

-- Whether a value contains a result of base64gzip (H4sI) or bcrypt ($2a$). Either may hold a secret
-- that find_traces cannot detect. The last three patterns match base64gzip output that was
-- base64-encoded again, as in a cloud-init file.
create or replace function kl_internal.is_unsearchable(p_value jsonb)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select p_value::text ~ '"H4sI|H4sIA|\$2a\$|SDRzSU|g0c0lB|INHNJQ';
$$;

-- Functions of Terraform that PostgreSQL lacks, to recognize their results in a plan.

-- Unlike encode, this breaks no lines. Inlined.
create or replace function kl_internal.base64encode(p_bytes bytea)
returns text
language sql immutable
as $$
    select replace(encode(p_bytes, 'base64'), E'\n', '');
$$;

-- JSON without spaces, with sorted keys, and with the escapes for HTML.
create or replace function kl_internal.jsonencode(p_value jsonb)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if jsonb_typeof(p_value) = 'object' then
        return format('{%s}', string_agg(
            to_json(field.key) || ':' || kl_internal.jsonencode(field.value),
            ',' order by field.key collate "C"
        ))
        from jsonb_each(p_value) as field;
    elsif jsonb_typeof(p_value) = 'array' then
        return format(
            '[%s]', string_agg(kl_internal.jsonencode(element.value), ',' order by element.no)
        )
        from jsonb_array_elements(p_value) with ordinality as element (value, no);
    end if;
    return replace(replace(replace(p_value::text, '&', '\u0026'), '<', '\u003c'), '>', '\u003e');
end;
$$;

-- A string as the value of a query parameter.
create or replace function kl_internal.urlencode(p_text text)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_special text;
    v_hex     text;
begin
    p_text := replace(p_text, '%', '%25');
    loop
        v_special := substring(p_text, '[^A-Za-z0-9_.~% -]');
        exit when v_special is null;
        v_hex := upper(encode(convert_to(v_special, 'UTF8'), 'hex'));
        p_text := replace(p_text, v_special, regexp_replace(v_hex, '..', '%\&', 'g'));
    end loop;
    return replace(p_text, ' ', '+');
end;
$$;

-- FIPS 180-4, section 6.1.2. pgcrypto has this function, but an upgrade must not fail on a database
-- that lacks an extension.
create or replace function kl_internal.sha1(p_bytes bytea)
returns bytea
language plpgsql immutable strict
set search_path = pg_catalog, pg_temp
as $$
declare
    v_32_bits constant bigint := x'ffffffff'::bigint;
    v_padded  constant bytea := p_bytes || '\x80'::bytea
        || decode(repeat('00', (119 - length(p_bytes) % 64) % 64), 'hex')
        || int8send(length(p_bytes) * 8::bigint);
    v_hash    bigint[] := '{1732584193, 4023233417, 2562383102, 271733878, 3285377520}';
    v_words   bigint[] := '{}';
    v_word    bigint;
    v_a       bigint;
    v_b       bigint;
    v_c       bigint;
    v_d       bigint;
    v_e       bigint;
begin
    for v_start in 1 .. length(v_padded) by 64 loop
        v_a := v_hash[1];
        v_b := v_hash[2];
        v_c := v_hash[3];
        v_d := v_hash[4];
        v_e := v_hash[5];
        for v_no in 0 .. 79 loop
            if v_no < 16 then
                v_word := ('x' || encode(substr(v_padded, v_start + v_no * 4, 4), 'hex'))
                    ::bit(32)::bigint;
            else
                v_word := v_words[v_no - 3] # v_words[v_no - 8]
                    # v_words[v_no - 14] # v_words[v_no - 16];
                v_word := ((v_word << 1) | (v_word >> 31)) & v_32_bits;
            end if;
            v_words[v_no] := v_word;
            v_word := v_word + ((v_a << 5) | (v_a >> 27)) + v_e + case v_no / 20
                when 0 then ((v_b & v_c) | ((~v_b) & v_d)) + 1518500249
                when 1 then (v_b # v_c # v_d) + 1859775393
                when 2 then ((v_b & v_c) | (v_b & v_d) | (v_c & v_d)) + 2400959708
                else (v_b # v_c # v_d) + 3395469782
            end;
            v_e := v_d;
            v_d := v_c;
            v_c := ((v_b << 30) | (v_b >> 2)) & v_32_bits;
            v_b := v_a;
            v_a := v_word & v_32_bits;
        end loop;
        v_hash := array[
            (v_hash[1] + v_a) & v_32_bits, (v_hash[2] + v_b) & v_32_bits,
            (v_hash[3] + v_c) & v_32_bits, (v_hash[4] + v_d) & v_32_bits,
            (v_hash[5] + v_e) & v_32_bits
        ];
    end loop;
    return string_agg(substr(int8send(word.value), 5), '' order by word.no)
    from unnest(v_hash) with ordinality as word (value, no);
end;
$$;

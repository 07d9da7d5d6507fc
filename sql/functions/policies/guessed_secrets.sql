-- Return the attributes of the planned document p_document with only its known secrets masked.
-- p_masked has them with the guesses too: the masks by name, by form, and for lack of a schema.
create or replace function kl_internal.without_guesses(
    p_masked   jsonb,
    p_document jsonb,
    p_type     text,
    p_marks    jsonb[]
)
returns jsonb
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_masked = p_document -> 'attributes' then
        return p_masked;
    end if;
    return kl_internal.masked_attributes(p_document, p_type, p_marks, p_guesses => false);
end;
$$;

-- Return the texts that p_shown has and p_masked hides, in each spelling. A message may quote only
-- a part of a script, a URL or a JSON document, so the secrets inside those are listed too.
create or replace function kl_internal.guessed_secrets(p_shown jsonb, p_masked jsonb)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_shown is not distinct from p_masked then
        return '{}';
    end if;
    return array(
        select distinct form.text
        from kl_internal.hidden_values(p_shown, p_masked) as hidden (value)
        cross join lateral (select hidden.value #>> '{}') as whole (text)
        cross join lateral (
            select whole.text
            union all
            select assignment.value
            from kl_internal.assignments(whole.text) as outermost
            cross join lateral (
                select outermost.name, outermost.value
                union all
                select nested.name, nested.value
                from kl_internal.assignments(outermost.value) as nested
            ) as assignment
            where kl_internal.secrecy(assignment.name, assignment.value)
                >= kl_internal.level('secret')
            union all
            select coalesce(found.match[1], found.match[2])
            from regexp_matches(
                whole.text, '://[^/:\s"]*:([^@\s"]+)@|bearer\s+([^\s"'']+)', 'gi'
            ) as found (match)
            union all
            -- The masked fields of a JSON document, if the others are visible.
            select field.value #>> '{}'
            from kl_internal.mask_named(jsonb_build_array(hidden.value), '', '') as alone (masked)
            cross join kl_internal.hidden_values(
                kl_internal.decoded(hidden.value), kl_internal.decoded(alone.masked -> 0)
            ) as field (value)
        ) as secret (text)
        cross join unnest(kl_internal.secret_forms(secret.text)) as form (text)
        where form.text not in ('', '(sensitive value)')
    );
end;
$$;

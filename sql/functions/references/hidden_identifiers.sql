-- A hidden word (masking/plain_value.sql) can be or contain an identifier, such as a UUID in a
-- script. It may be a secret, so no view shows it. But it must still count as a reference, so it is
-- indexed by its digest, which kl_internal.object_links matches with the digests of the objects'
-- own identifiers. Those are never hidden.

-- The identifiers that p_with_words has and p_shown lacks, as [{"identifier", "attribute"}], or
-- null. The arguments are an object's attributes before and after its words are hidden.
create or replace function kl_internal.hidden_identifiers(
    p_type       text,
    p_with_words jsonb,
    p_shown      jsonb
)
returns jsonb
language plpgsql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_with_words jsonb;
    v_shown      jsonb;
begin
    select
        jsonb_object_agg(attribute.key, p_with_words -> attribute.key),
        jsonb_object_agg(attribute.key, attribute.value)
    into v_with_words, v_shown
    from kl_internal.members(p_shown) as attribute
    where attribute.value <> p_with_words -> attribute.key;

    -- Searching a long text is slow, so first test whether a changed line can have an identifier.
    if not exists (
        select
        from (
            select string_to_table(v_with_words::text, '\n')
            except
            select string_to_table(v_shown::text, '\n')
        ) as line (text)
        where kl_internal.may_have_identifier(line.text)
    ) then
        return null;
    end if;
    return jsonb_agg(
        jsonb_build_object(
            'identifier', kl_internal.hidden_identifier(lost.identifier),
            'attribute', lost.attribute
        )
        order by lost.attribute collate "C", lost.identifier collate "C"
    )
    from (
        select found.identifier, found.attribute
        from kl_internal.find_identifiers('data', p_type, null, v_with_words) as found
        except
        select found.identifier, found.attribute
        from kl_internal.find_identifiers('data', p_type, null, v_shown) as found
    ) as lost;
end;
$$;

-- What kl.resource_identifiers shows in place of an identifier in a hidden word. Inlined.
create or replace function kl_internal.hidden_identifier(p_identifier text)
returns text
language sql stable parallel safe
as $$
    select 'hidden:' || kl_internal.text_digest(p_identifier)::text;
$$;

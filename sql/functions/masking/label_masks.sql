-- Return p_shown, the masked new value, with "(new sensitive value)" wherever a masked value
-- changes. The reader of a review or a diff could not otherwise see that change. p_before and
-- p_after are the unmasked old and new values.
create or replace function kl_internal.label_masks(p_shown jsonb, p_before jsonb, p_after jsonb)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_shown is null or p_shown = p_after or p_before = p_after then
        return p_shown;
    elsif p_after in ('"(known after apply)"', '"(blocks known after apply)"') then
        return p_after;
    elsif jsonb_typeof(p_shown) = 'object' then
        return jsonb_object_agg(field.key, kl_internal.label_masks(
            field.value, p_before -> field.key, p_after -> field.key
        ))
        from jsonb_each(p_shown) as field;
    elsif jsonb_typeof(p_shown) = 'array' then
        return jsonb_agg(
            case  -- an element that has only moved is unchanged
                when p_after -> element.no in (
                    select old.value from kl_internal.members(p_before) as old
                ) then p_shown -> element.no
                else kl_internal.label_masks(
                    p_shown -> element.no, p_before -> element.no, p_after -> element.no
                )
            end
            order by element.no
        )
        from generate_series(0, jsonb_array_length(p_shown) - 1) as element (no);
    elsif kl_internal.decoded(p_shown) <> p_shown then  -- JSON with masked fields
        return to_jsonb(kl_internal.label_masks(
            kl_internal.decoded(p_shown), kl_internal.decoded(p_before),
            kl_internal.decoded(p_after)
        )::text);
    elsif coalesce(p_before, 'null') = 'null' then
        return p_shown;
    elsif p_shown <> '"(sensitive value)"' then
        return to_jsonb(
            kl_internal.label_words(p_shown #>> '{}', p_before #>> '{}', p_after #>> '{}')
        );
    end if;
    return '"(new sensitive value)"';
end;
$$;

-- label_masks for a text with hidden words. It labels those in the lines that p_before lacks. If
-- there is no such line, then lines were moved or removed, and the first of them is labelled.
create or replace function kl_internal.label_words(p_shown text, p_before text, p_after text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    with lines as (
        select
            line.no, line.shown, line.after is distinct from line.before as has_moved,
            known.text is null as is_new
        from rows from (
            string_to_table(p_shown, E'\n'), string_to_table(p_before, E'\n'),
            string_to_table(p_after, E'\n')
        ) with ordinality as line (shown, before, after, no)
        left join (select distinct string_to_table(p_before, E'\n')) as known (text)
            on known.text = line.after
        where line.shown is not null
    ),
    first_moved as (
        select min(line.no) filter (where line.has_moved) as no
        from lines as line
        having not bool_or(line.is_new)
    )
    select string_agg(
        case
            when line.is_new or line.no = (select first_moved.no from first_moved)
                then replace(line.shown, '(sensitive value)', '(new sensitive value)')
            else line.shown
        end,
        E'\n' order by line.no
    )
    from lines as line;
$$;

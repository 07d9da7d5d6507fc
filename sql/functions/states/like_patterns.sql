create or replace function kl.like_patterns(p_text text)
returns text[]
language sql immutable strict parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select '%' || regexp_replace(word.text, '([\\%_])', '\\\1', 'g') || '%'
        from regexp_split_to_table(p_text, '\s+') as word (text)
        where word.text <> ''
    );
$$;

comment on function kl.like_patterns(text) is
'Return a LIKE pattern for each word of a search, in which "%" and "_" match only themselves.

`name ilike all (like_patterns(''prod db_1''))` finds the names that contain both words.
Tags: analysts.';

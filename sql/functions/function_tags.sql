-- The functions of kl, with the tags in the last line of their comments (sql/README.md). The first
-- tag is the audience. A function without a comment, as after pg_restore --no-comments, has no row,
-- so that kl.call does not offer one whose tag "direct" was lost.
create or replace view kl_internal.function_tags as
select
    proc.oid as id,
    parsed.tags,
    parsed.tags[1] as audience,
    parsed.tags[1:1] && array['public', 'analysts', 'secrets'] as is_public,
    regexp_replace(comment.description, '\n+Tags: [a-z, ]+\.$', '') as description
from pg_proc as proc
join pg_description as comment
    on comment.objoid = proc.oid and comment.classoid = 'pg_proc'::regclass
cross join lateral (
    select string_to_array(
        coalesce(substring(comment.description from '\nTags: ([a-z, ]+)\.$'), 'private'), ', '
    )
) as parsed (tags)
where proc.pronamespace = 'kl'::regnamespace;

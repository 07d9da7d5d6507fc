create or replace view kl.functions as
select
    proc.proname::text as name,
    (
        select coalesce(json_agg(json_build_object(
            'name', substr(argument.name, 3), 'type', format_type(argument.type, null),
            'required', argument.no <= proc.pronargs - proc.pronargdefaults
        ) order by argument.no), '[]')
        from rows from (unnest(proc.proargnames), unnest(proc.proargtypes::oid[]))
            with ordinality as argument (name, type, no)
        where argument.type is not null
    ) as arguments,
    proc.proretset as returns_set,
    pg_get_function_result(proc.oid) as returns,
    proc.provolatile <> 'v' as read_only,
    tagged.description,
    not tagged.is_public as is_private,
    proc.provolatile <> 'v' or 'repeatable' = any (tagged.tags) as is_repeatable,
    'report' = any (tagged.tags) as is_report,
    tagged.description ~ 'Locks: state rows?\.'
        and 'p_state' = any (coalesce(proc.proargnames, '{}')) as locks_state
from pg_proc as proc
join kl_internal.function_tags as tagged on tagged.id = proc.oid
where 'direct' <> all (tagged.tags);

comment on view kl.functions is
'One row for each function that kl.call can call, with its arguments and result type.

is_private: only the kl and kld of this release may rely on the function. is_repeatable: a client
that got no response may call it again. is_report: the server runs it with the timeout for reports.
locks_state: it always locks the row of the state that it is given.';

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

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

-- psql's \df lists every function of a schema, although an analyst may call only a few of them.
comment on schema kl is
'Kilolock: the public views and functions. Start with the view inventory.

Most functions are for the server. This query lists those that your role may call:

    select proname as name, pg_get_function_arguments(oid) as arguments,
        split_part(obj_description(oid, ''pg_proc''), E''\n\n'', 1) as description
    from pg_proc
    where pronamespace = ''kl''::regnamespace and has_function_privilege(oid, ''execute'')
    order by name, arguments;';

-- List the statements that must still run to set up the roles and the database for Kilolock. The
-- installer runs them as the user who connects, and prints them for an administrator if that user
-- lacks privileges. The column required is true if nothing can be installed without the statement.
with session as (
    select
        current_database() as database,
        current_user as login,
        u.rolsuper as is_superuser,
        -- Since PostgreSQL 16, a member does not always have the privilege to SET ROLE.
        current_setting('server_version_num')::integer >= 160000 as has_set_option,
        coalesce((
            select substring(c.setting from '^search_path=(.*)')
            from pg_db_role_setting as s
            cross join unnest(s.setconfig) as c (setting)
            where s.setrole = 0 and s.setdatabase = d.oid and c.setting like 'search_path=%'
        ), '"$user", public') as search_path,
        d.oid as database_id, d.datacl, d.datdba
    from pg_database as d
    join pg_roles as u on u.rolname = current_user
    where d.datname = current_database()
)

select format('create role %I %s', r.name, r.options) as statement, true as required
from (
    values
        ('kl_owner', 'nologin'),    -- owns everything
        ('kl_server', 'nologin'),   -- calls functions
        ('kl_analyst', 'nologin'),  -- reads masked views
        ('kl_secrets', 'nologin'),  -- may unmask
        ('kl_query', 'login connection limit 20')
) as r (name, options)
where to_regrole(r.name) is null

union all

select 'grant kl_analyst to kl_query', true
where not exists (
    select from pg_auth_members as m
    where m.roleid = to_regrole('kl_analyst') and m.member = to_regrole('kl_query')
)

union all

-- Grant kl_server to the role that installs, so that it can also run the server.
select format('grant kl_server to %I', s.login), false
from session as s
where not s.is_superuser and pg_has_role(s.login, to_regrole('kl_owner'), 'MEMBER') is not true
    and pg_has_role(s.login, to_regrole('kl_server'), 'USAGE') is not true

union all

select
    format('grant kl_owner to %I', s.login)
    || case when s.has_set_option then ' with inherit false, set true' else '' end,
    true
from session as s
where not s.is_superuser and pg_has_role(
    s.login, to_regrole('kl_owner'), case when s.has_set_option then 'SET' else 'MEMBER' end
) is not true

union all

select format('grant create on database %I to kl_owner', s.database), true
from session as s
where has_database_privilege(to_regrole('kl_owner'), s.database, 'CREATE') is not true

union all

-- Set defaults for kl_query, the role that runs users' queries, to keep those queries short. A
-- session can override them. The data is protected because kl_query has only the privileges of
-- kl_analyst.
select format('alter role kl_query set %s = %L', o.name, o.value), false
from (
    values
        ('default_transaction_read_only', 'on'),
        ('statement_timeout', '10s'),
        ('idle_in_transaction_session_timeout', '1min'),
        ('temp_file_limit', '1GB'),
        ('jit', 'off')  -- also in a database that the installer may not alter
) as o (name, value)
cross join session as s
where (o.name <> 'temp_file_limit' or s.is_superuser) and not exists (
    select from pg_db_role_setting as r
    cross join unnest(r.setconfig) as c (setting)
    where r.setrole = to_regrole('kl_query') and starts_with(c.setting, o.name || '=')
)

union all

select format('revoke temporary on database %I from public', s.database), false
from session as s
where exists (
    select from aclexplode(coalesce(s.datacl, acldefault('d', s.datdba))) as a
    where a.grantee = 0 and a.privilege_type = 'TEMPORARY'
)

union all

-- Compiling a query on our views, or a statement in our functions, takes longer than running it.
-- This setting is for the sessions of analysts. kld sets it in its own, which may pass a pooler.
select format('alter database %I set jit = off', s.database), false
from session as s
where not exists (
    select from pg_db_role_setting as r
    where r.setrole = 0 and r.setdatabase = s.database_id and 'jit=off' = any (r.setconfig)
)

union all

select format('alter database %I set search_path = %s, kl', s.database, s.search_path), false
from session as s
where 'kl' <> all (string_to_array(replace(s.search_path, ' ', ''), ','));

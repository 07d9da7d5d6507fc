create or replace function kl.health_checks()
returns table (name text, status text, message text, command text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:read', p_everywhere => true);
    return query
    select
        known.name, coalesce(problem.status, 'ok'), coalesce(problem.message, known.if_passed),
        problem.command
    from kl_internal.checks as known
    left join lateral kl_internal.problems_of(known.name) as problem on true
    order by known.no, problem.status, problem.message;
end;
$$;

comment on function kl.health_checks() is
'Run the administrative health checks: one row for each problem, or one "ok" row for a check that
passes.

status: ok, warning or critical. command: a shell command for the next step. `kld doctor` shows
these checks and others.
Raises: KL101, KL102.
Tags: analysts, report.';

-- The checks, in the order of their results. pace: how often a server runs the check for its
-- metrics (check_statuses.sql). The hourly ones read the objects of all states.
create or replace view kl_internal.checks as
select known.no, known.name, known.pace, known.if_passed
from (
    values
        (1, 'settings', 'minute', 'committed writes survive a crash'),
        (2, 'vacuum', 'minute', 'dead rows and old transactions are cleaned up'),
        (3, 'locks', 'minute', 'no lock is older than a day'),
        (4, 'versions', 'hour', 'current versions are complete; kl verify also checks past ones'),
        (5, 'tokens', 'minute', 'no long-lived token expires in the next two weeks'),
        (6, 'backup', 'scrape', 'no backup is overdue'),
        (7, 'places', 'minute', 'all environments are connected'),
        (8, 'outputs', 'hour', 'no two slices write the same output'),
        (9, 'coverage', 'hour', 'queries see the current objects of all states'),
        (10, 'mirrors', 'hour', 'no mirror has stopped'),
        (11, 'logging', 'minute', 'PostgreSQL does not log the parameters of statements'),
        (12, 'drift', 'minute', 'no write has left the drift of a state outdated')
) as known (no, name, pace, if_passed);

create or replace function kl_internal.problems_of(p_check text)
returns table (status text, message text, command text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    case p_check
        when 'settings' then return query select p.* from kl_internal.setting_problems() as p;
        when 'vacuum' then return query select p.* from kl_internal.vacuum_problems() as p;
        when 'locks' then return query select p.* from kl_internal.lock_problems() as p;
        when 'versions' then return query select p.* from kl_internal.version_problems() as p;
        when 'tokens' then return query select p.* from kl_internal.token_problems() as p;
        when 'backup' then return query select p.* from kl_internal.backup_problems() as p;
        when 'places' then return query select p.* from kl_internal.place_problems() as p;
        when 'outputs' then return query select p.* from kl_internal.output_problems() as p;
        when 'coverage' then return query select p.* from kl_internal.coverage_problems() as p;
        when 'mirrors' then return query select p.* from kl_internal.mirror_problems() as p;
        when 'logging' then return query select p.* from kl_internal.logging_problems() as p;
        when 'drift' then return query select p.* from kl_internal.drift_problems() as p;
    end case;
end;
$$;

-- Each *_problems function returns the rows of one check of kl.health_checks, or none if it has
-- nothing to report.
create or replace function kl_internal.setting_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select s.status, format('%s is off: %s', s.name, s.message), coalesce(
        s.command,
        format('kld psql -c "alter system set %s = on" -c "select pg_reload_conf()"', s.name)
    )
    from (
        values
            ('fsync', 'critical', 'a crash can corrupt the database', null),
            ('full_page_writes', 'critical', 'a crash can corrupt the database', null),
            ('synchronous_commit', 'critical', 'a crash can lose what Terraform has saved', null),
            ('autovacuum', 'warning', 'tables grow without limit', null),
            (
                'data_checksums', 'warning', 'disk corruption goes undetected',
                'pg_checksums --enable --pgdata DIR  # stop the server first'
            )
    ) as s (name, status, message, command)
    where current_setting(s.name) = 'off'
        -- Report disabled checksums only from PostgreSQL 18 on. Earlier, they were off by default.
        and (
            s.name <> 'data_checksums'
            or current_setting('server_version_num')::integer >= 180000
        );
$$;

create or replace function kl_internal.vacuum_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        'warning',
        format('%s has %s dead rows and %s live ones', t.relname, t.n_dead_tup, t.n_live_tup),
        format('kld psql -c "vacuum analyze kl_internal.%I"', t.relname)
    from pg_stat_user_tables as t
    where t.schemaname = 'kl_internal' and t.n_dead_tup > 10000 and t.n_dead_tup > t.n_live_tup
        and not starts_with(t.relname, 'staged_')  -- each upload leaves them full of dead rows

    union all

    -- Check for transaction ID wraparound. PostgreSQL stops writes at an age of two billion. It
    -- vacuums by itself beyond autovacuum_freeze_max_age, so warn only at twice that age.
    select
        case when a.age > 1500000000 then 'critical' else 'warning' end,
        format('the oldest row is %s transactions old; PostgreSQL stops at 2 billion', a.age),
        'kld psql -c vacuum'
    from pg_database as d
    cross join age(d.datfrozenxid) as a (age)
    where d.datname = current_database()
        and a.age > 2 * current_setting('autovacuum_freeze_max_age')::bigint;
$$;

-- Report Terraform locks that are older than a day. Other reservations expire by themselves. The
-- locks of kl lock are meant to last, so they are reported with the status "ok".
create or replace function kl_internal.lock_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        'warning', format(
            '%s has locked %s since %s; if the lock is stale, release it',
            coalesce(nullif(r.info ->> 'Who', ''), r.principal), kl_internal.short_name(s),
            to_char(r.created_at, 'YYYY-MM-DD HH24:MI')
        ),
        format(
            'kl unlock %s %s', kl_internal.shell_word(kl_internal.short_name(s)),
            kl_internal.shell_word(r.holder)
        )
    from kl_internal.reservations as r
    join kl_internal.states as s on s.id = r.state_id
    where r.slice is not null and not r.waits and r.created_at < now() - interval '1 day'
        and kl_internal.lock_reason(r.info) is null

    union all

    select
        'ok', format(
            'kl lock has locked %s: %s',
            kl_internal.first_names(array_agg(kl_internal.short_name(s) order by s.name)),
            kl_internal.lock_reason(r.info)
        ),
        null
    from kl_internal.reservations as r
    join kl_internal.states as s on s.id = r.state_id
    where not r.waits and kl_internal.lock_reason(r.info) is not null
    group by kl_internal.lock_reason(r.info);
$$;

-- Check each state's current version against the stored digests of its objects. Unlike kl verify,
-- this neither reads the history nor recomputes the digest of every object.
create or replace function kl_internal.version_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        'critical', format(
            '%s v%s is corrupt: %s', kl_internal.short_name(state), state.version_no, found.problem
        ),
        format('kl verify %s', kl_internal.shell_word(kl_internal.short_name(state)))
    from kl_internal.states as state
    left join lateral kl_internal.version_of(state.id, state.version_no) as version on true
    cross join lateral (
        select
            coalesce(bit_xor(kl_internal.digest_bits(object.digest)), 0) as digest,
            count(*) filter (where not starts_with(object.address, 'output.')) as objects,
            count(*) filter (where starts_with(object.address, 'output.')) as outputs
        from kl_internal.objects as object
        where object.state_id = state.id and object.closed_no is null
    ) as stored
    cross join lateral (
        select case
            when version.version_no is null then 'the version is missing'
            when (version.digest, version.object_count, version.output_count)
                <> (stored.digest, stored.objects, stored.outputs)
                then 'the version has missing or extra objects'
            when version.encrypted
                and not kl_internal.is_encrypted_whole(state.id, state.version_no, version.rest_no)
                then 'the encrypted document does not match its digest'
        end
    ) as found (problem)
    where state.deleted_at is null and state.version_no > 0 and found.problem is not null;
$$;

create or replace function kl_internal.output_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        'warning', format(
            'slice "%s" of %s writes output %s, which belongs to slice "%s"; rename one of them',
            c.slice, kl_internal.short_name(s), c.output, c.owner
        ),
        format('kl status %s', kl_internal.shell_word(kl_internal.short_name(s)))
    from kl_internal.states as s
    cross join lateral kl_internal.output_clashes(s.id) as c
    where s.deleted_at is null
        and s.id in (select l.state_id from kl_internal.slices as l where l.clashing <> '{}');
$$;

-- Report the states whose current objects queries cannot fully see. Encryption is the owner's
-- choice, so it is reported with the status "ok".
create or replace function kl_internal.coverage_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        case gap.cause when 'encrypted' then 'ok' else 'warning' end,
        format(
            'queries cannot fully see %s %s (%s)', count(*),
            case count(*) when 1 then 'state' else 'states' end, gap.cause
        ),
        'kl query "select short_name, cause, remedy from incomplete_states"'
    from kl_internal.state_gaps as gap
    where gap.affects_present
    group by gap.cause;
$$;

-- Report the states in which a write failed to update the drift (drift/drift_failures.sql).
-- Encrypted states are left out, because they have no drift and cannot be refreshed.
create or replace function kl_internal.drift_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        'warning', format(
            '%s v%s was stored, but the update of its drift failed',
            kl_internal.short_name(state), state.drift_failed_no
        ),
        format('kl refresh %s', kl_internal.shell_word(kl_internal.short_name(state)))
    from kl_internal.states as state
    join kl_internal.state_versions as version
        on version.state_id = state.id and version.version_no = state.version_no
    where state.drift_failed_no is not null and state.deleted_at is null and not version.encrypted;
$$;

create or replace function kl_internal.token_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        'warning', format('%s expires at %s', t.name, to_char(t.expires_at, 'YYYY-MM-DD HH24:MI')),
        'kld token list'
    from kl_internal.tokens as t
    where t.revoked_at is null and t.expires_at > now()
        and t.expires_at < now() + interval '14 days'
        and t.expires_at > t.created_at + interval '28 days';  -- skip short-lived tokens
$$;

create or replace function kl_internal.place_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        'critical',
        format('%s is in another database, and not connected (%s)', e.name, e.database),
        format('kld environment place %s --database-url URL', e.name)
    from kl_internal.unconnected_environments as e

    union all

    select 'warning', e.problem, null from kl_internal.unreachable_environments() as e;
$$;

create or replace function kl_internal.backup_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        'critical', format('WAL archiving is failing, most recently at %s', a.last_failed_time),
        'kld psql -c "select * from pg_stat_archiver"'
    from pg_stat_archiver as a
    where a.last_failed_time > coalesce(a.last_archived_time, '-infinity')
        and current_setting('archive_mode') <> 'off'

    union all

    select
        -- With an archive, base backups may exist that no script records.
        case when archive.is_on then 'ok' else 'warning' end,
        case when archive.is_on then 'archive_mode is on, but ' else '' end
            || coalesce('the last backup is from ' || b.last_at::date, 'no backup is recorded'),
        case when not archive.is_on then 'kld backup kilolock.dump' end
    from kl_internal.last_backup_at() as b (last_at)
    cross join (select current_setting('archive_mode') <> 'off') as archive (is_on)
    where coalesce(b.last_at, '-infinity') < now() - interval '8 days'
        and exists (select from kl_internal.states as s where s.version_no > 0);
$$;

-- Report the settings that log the parameters of statements, which contain tokens, states and
-- plans. In each rule, "cause" is a setting that turns logging on, and "remedy" is the setting that
-- keeps parameters out of the log when it is 0. The check also covers the server's roles, because
-- their settings can differ from those of the administrator who runs it.
create or replace function kl_internal.logging_problems()
returns table (status text, message text, command text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with rules (cause, pattern_if_enabled, remedy) as (
        values
            ('log_statement', '^all$', 'log_parameter_max_length'),
            ('log_min_duration_statement', '^[^-]', 'log_parameter_max_length'),
            ('log_min_duration_sample', '^[^-]', 'log_parameter_max_length'),
            ('log_transaction_sample_rate', '[1-9]', 'log_parameter_max_length'),
            ('log_parameter_max_length_on_error', '[1-9]', 'log_parameter_max_length_on_error'),
            ('auto_explain.log_min_duration', '^[^-]', 'auto_explain.log_parameter_max_length'),
            ('pgaudit.log_parameter', '^(on|t|y|1)', 'pgaudit.log_parameter')
    ),
    logins as (
        select login.oid, login.rolname
        from pg_roles as login
        where login.rolname in (session_user, 'kl_query') or (
            login.rolcanlogin
            and not login.rolsuper  -- a superuser counts as a member of every role
            and pg_has_role(login.oid, 'kl_server', 'member')
        )
    ),
    leaks as (
        select distinct rules.cause, rules.remedy, case
            when remedy.is_for_role
                then format('role %I in database %I', logins.rolname, current_database())
            else format('database %I', current_database())
        end as target
        from rules
        cross join logins
        cross join kl_internal.setting_of_role(logins.oid, rules.cause) as cause
        cross join kl_internal.setting_of_role(logins.oid, rules.remedy) as remedy
        where cause.value ~* rules.pattern_if_enabled and remedy.value !~ '^0\D*$'
    )
    select
        'warning',
        format(
            'PostgreSQL logs tokens and state values because of %s; set %s to 0 as a superuser,'
            ' or in the parameters of a managed service, and restart kld',
            string_agg(leaks.cause, ', ' order by leaks.cause), leaks.remedy
        ),
        'kld psql -c ' || kl_internal.shell_word(
            format('alter %s set %s = 0', leaks.target, leaks.remedy)
        )
    from leaks
    group by leaks.target, leaks.remedy;
$$;

-- The value of the setting p_name with which a role starts a session in this database. is_for_role:
-- the value comes from ALTER ROLE. If neither ALTER ROLE nor ALTER DATABASE has set one, this
-- session's value is returned, because only a superuser can read the configuration files.
create or replace function kl_internal.setting_of_role(p_role oid, p_name text)
returns table (value text, is_for_role boolean)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with candidates (value, is_for_role, is_for_database) as (
        select split_part(entry.assignment, '=', 2), stored.setrole <> 0, stored.setdatabase <> 0
        from pg_db_role_setting as stored
        cross join unnest(stored.setconfig) as entry (assignment)
        join pg_database as here on here.datname = current_database()
        where stored.setrole in (0, p_role)
            and stored.setdatabase in (0, here.oid)
            and starts_with(entry.assignment, p_name || '=')
        union all
        select current_setting(p_name, true), null, null
    )
    select candidates.value, candidates.is_for_role
    from candidates
    order by candidates.is_for_role desc nulls last, candidates.is_for_database desc
    limit 1;
$$;

create or replace function kl.incomplete_notice(
    p_history     boolean default false,
    p_environment text default null
)
returns text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:view');
    return kl_internal.describe_gaps(
        case
            when p_history is not true then 'present'
            when current_setting('kl.periods_checked', true) = 'on' then 'moment'
            else 'history'
        end,
        p_environment
    );
end;
$$;

comment on function kl.incomplete_notice(boolean, text) is
'Summarize kl.incomplete_states in one line. Null if nothing is hidden.

p_history: also count the causes that affect only the past. p_environment: only this environment;
the empty string is the default one.
Raises: KL101, KL102, KL206.';

-- A transaction keeps a lock on every view that it has read, also through functions and through
-- the user's own views. So its locks tell what a query has read, which its text cannot.
create or replace function kl.query_notice(p_environment text default null)
returns text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_read constant text[] := array(
        select held.relation::regclass::text
        from pg_locks as held
        where held.pid = pg_backend_pid() and held.locktype = 'relation'
    );
begin
    return kl_internal.describe_gaps(
        case
            when 'kl_internal.state_gaps' = any (v_read) then null  -- the query itself reports them
            when v_read && '{kl.resource_history, kl.resource_changes}' then 'history'
            when current_setting('kl.periods_checked', true) = 'on'
                and 'kl_internal.current_resources' <> all (v_read) then 'moment'
            when 'kl.inventory_history' = any (v_read) then 'history'
            when 'kl_internal.resource_cache' = any (v_read) then 'present'
            when v_read && '{kl_internal.current_contents, kl.check_results}' then 'names'
            when 'kl_internal.contents' = any (v_read) then 'values'
        end,
        p_environment
    );
end;
$$;

comment on function kl.query_notice(text) is
'Return the line of kl.incomplete_notice for what the current transaction has read so far.

Null if it has read no objects, or has read kl.incomplete_states, as an earlier call does.
p_environment: as for kl.incomplete_notice.
Raises: KL101, KL102, KL206.';

-- The one line about a partial result, or null. p_subject says what the result is made of:
--
--   present  current objects
--   history  past objects, too
--   moment   only kl.inventory_at, which has already named the states that it cannot read
--   names    outputs, checks or dependencies, which need no schema
--   values   drift, or the result of a function, which itself reports a state that it cannot read
create or replace function kl_internal.describe_gaps(p_subject text, p_environment text)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- omits the causes that the subject does not need
set enable_nestloop = on  -- the query before it may have run without
set jit = off
as $$
declare
    v_masking     constant text[] := array(
        select masking.cause from kl_internal.masking_causes as masking
    );
    v_environment constant text := (kl_internal.named_environment(p_environment)).public_id;
    v_causes      text;
begin
    if p_subject is null then
        return null;
    end if;
    with causes as (
        select
            gap.cause, sum(gap.objects) as objects,
            -- The latest start tells the reader which periods are complete.
            max(gap.detail) filter (where gap.cause = 'unknown history') as period,
            string_agg(gap.detail, ', ') filter (where gap.cause ^@ any (v_masking)) as types,
            array_agg(gap.short_name order by gap.short_name collate "C") as names
        from kl.incomplete_states as gap
        where (v_environment is null or gap.env_public_id = v_environment) and case p_subject
            when 'present' then gap.affects_present
            when 'history' then gap.affects_history
            when 'moment' then gap.affects_history
                and not gap.cause ^@ any ('{encrypted, pruned, unknown history}')
            when 'names' then gap.affects_present and not gap.cause ^@ any (v_masking)
            when 'values' then gap.cause ^@ any (v_masking)
        end
        group by gap.cause
    )
    select string_agg(
        format(
            '%s (%s%s%s)', kl_internal.first_names(causes.names),
            concat_ws(' ', causes.cause, causes.period),
            ', ' || causes.objects || case causes.objects when 1 then ' object' else ' objects' end,
            ' of ' || kl_internal.first_names(array(
                select distinct string_to_table(causes.types, ', ') collate "C" order by 1
            ))
        ),
        ', nor ' order by causes.cause collate "C"
    )
    into v_causes
    from causes;
    return 'results may be incomplete: queries cannot fully see ' || v_causes
        || '; the view incomplete_states has the remedy';
end;
$$;

-- "a, b, c and 2 more". Null without names.
create or replace function kl_internal.first_names(p_names text[])
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select nullif(concat(
        array_to_string(p_names[:3], ', '),
        case when cardinality(p_names) > 3 then format(' and %s more', cardinality(p_names) - 3) end
    ), '');
$$;

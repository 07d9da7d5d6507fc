create or replace function kl.incomplete_notices(
    p_history     boolean default false,
    p_environment text default null
)
returns setof text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:view');
    return query
    select kl_internal.gap_notice(gap.words)
    from kl_internal.describe_gaps(kl_internal.subject_of_time(p_history), p_environment)
        as gap (words);
end;
$$;

comment on function kl.incomplete_notices(boolean, text) is
'Summarize kl.incomplete_states in one line for each cause.

p_history: also count the causes that affect only the past. p_environment: only this environment;
the empty string is the default one.
Raises: KL101, KL102, KL206.';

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
    return kl_internal.joined_notice(kl_internal.subject_of_time(p_history), p_environment);
end;
$$;

comment on function kl.incomplete_notice(boolean, text) is
'Return all causes of kl.incomplete_notices in one line. Null if nothing is hidden.

Raises: KL101, KL102, KL206.';

create or replace function kl_internal.subject_of_time(p_history boolean)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_history is not true then 'present'
        when current_setting('kl.periods_checked', true) = 'on' then 'moment'
        else 'history'
    end;
$$;

create or replace function kl_internal.joined_notice(p_subject text, p_environment text)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.gap_notice(string_agg(gap.words, ', nor '))
    from kl_internal.describe_gaps(p_subject, p_environment) as gap (words);
$$;

-- Inlined.
create or replace function kl_internal.gap_notice(p_words text)
returns text
language sql immutable
as $$
    select 'results may be incomplete: queries cannot fully see ' || p_words
        || '; the view incomplete_states has the remedy';
$$;

-- For each cause of a partial result, its states and their details. p_subject says what the result
-- is made of:
--
--   present  current objects
--   history  past objects, too
--   moment   only kl.inventory_at, which has already named the states that it cannot read
--   both     that function, and current objects
--   names    outputs, checks or dependencies, which need no schema
--   values   drift, or the result of a function, which itself reports a state that it cannot read
--
-- p_attributes: the only attributes that the result depends on, or null for any.
-- p_has_ages: it also depends on when objects or versions began.
create or replace function kl_internal.describe_gaps(
    p_subject     text,
    p_environment text,
    p_attributes  text[] default null,
    p_has_ages    boolean default false
)
returns setof text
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
begin
    if p_subject is null and not p_has_ages then
        return;
    end if;
    return query
    with causes as (
        select
            gap.cause, sum(gap.objects) as objects,
            -- The latest start tells the reader which periods are complete.
            max(gap.detail) filter (where gap.cause = 'unknown history') as period,
            string_agg(gap.detail, ', ') filter (where gap.cause ^@ any (v_masking)) as types,
            array_agg(gap.short_name order by gap.short_name collate "C") as names
        from kl.incomplete_states as gap
        cross join lateral (
            select gap.affects_history
                and not gap.cause ^@ any ('{encrypted, pruned, unknown history}')
        ) as past (affects_moment)
        where (v_environment is null or gap.env_public_id = v_environment) and (
            case p_subject
                when 'present' then gap.affects_present
                when 'history' then gap.affects_history
                when 'moment' then past.affects_moment
                when 'both' then gap.affects_present or past.affects_moment
                when 'names' then gap.affects_present and not gap.cause ^@ any (v_masking)
                when 'values' then gap.cause ^@ any (v_masking)
                else false
            end
            or p_has_ages
                and gap.cause in ('unknown history', 'missing history', 'encrypted in history')
        ) and (
            p_attributes is null or not gap.cause ^@ any (v_masking)
            or p_attributes <> '{}' and coalesce(gap.attributes && p_attributes, true)
        )
        group by gap.cause
    )
    select format(
        '%s (%s%s%s)', kl_internal.first_names(causes.names),
        concat_ws(' ', causes.cause, causes.period),
        ', ' || causes.objects || case causes.objects when 1 then ' object' else ' objects' end,
        ' of ' || kl_internal.first_names(array(
            select distinct string_to_table(causes.types, ', ') collate "C" order by 1
        ))
    )
    from causes
    order by causes.cause collate "C";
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

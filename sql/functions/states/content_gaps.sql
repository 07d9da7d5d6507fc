-- The rows of kl.incomplete_states for states that are stored, but whose content queries cannot
-- fully see. Each row is called a gap. After a user's query, the code in notices/ reads the
-- relevant branches of this union, to warn that the result may be incomplete. To keep that fast,
-- each branch has a partial index.
create or replace view kl_internal.content_gaps as
select gap.* from kl_internal.encrypted_gaps as gap
union all
select gap.* from kl_internal.hidden_gaps as gap
union all
select gap.* from kl_internal.past_gaps as gap;

-- The gaps of states whose current version the client has encrypted.
create or replace view kl_internal.encrypted_gaps as
select
    state.id as state_id, state.name as state_name, state.environment_id,
    'encrypted' as cause, null::bigint as objects,
    'turn off OpenTofu''s state encryption, or read the state with tofu show' as remedy,
    null::text as detail, true as affects_present, true as affects_history,
    null::text[] as attributes
from kl_internal.visible_states as state
join kl_internal.state_versions as version
    on version.state_id = state.id and version.version_no = state.version_no
where version.encrypted;

-- The gaps that affect only the history: versions that are encrypted, pruned or were never
-- imported, and past objects whose strings are masked because Kilolock cannot tell whether they are
-- secret.
create or replace view kl_internal.past_gaps as
select
    state.id as state_id, state.name as state_name, state.environment_id,
    'encrypted in history' as cause, null::bigint as objects,
    'none; only OpenTofu can read these versions, with their key' as remedy,
    format('between versions %s and %s', min(version.version_no), max(version.version_no))
        as detail,
    false as affects_present, true as affects_history, null::text[] as attributes
from kl_internal.permitted_states as state
join kl_internal.state_versions as version on version.state_id = state.id and version.encrypted
where not kl_internal.is_purged(state.pruned_versions, state.version_no)
group by state.id, state.name, state.environment_id, state.version_no, state.deleted_at
having max(version.version_no) < state.version_no or state.deleted_at is not null

union all

select
    state.id, state.name, state.environment_id, 'pruned history', null,
    'query a later period, or restore a backup from before kl prune',
    coalesce((
        select 'before ' || date_trunc('second', kept.created_at)
        from kl_internal.state_versions as kept
        where kept.state_id = state.id and kept.version_no = upper(state.pruned_versions)
    ), 'all versions'),
    false, true, null
from kl_internal.permitted_states as state
where not isempty(state.pruned_versions)
    and not kl_internal.is_purged(state.pruned_versions, state.version_no)

union all

select
    state.id, state.name, state.environment_id, 'unknown history', null,
    'query only later times; kl.inventory_gaps names the states that a time lacks',
    'before ' || date_trunc('second', unknown.known_from), false, true, null
from kl_internal.unknown_histories as unknown
join kl_internal.permitted_states as state on state.id = unknown.state_id

union all

select
    state.id, state.name, state.environment_id, masking.cause || ' in history',
    count(distinct object.address), masking.past_remedy,
    string_agg(distinct hidden.type, ', ' order by hidden.type), false, true,
    kl_internal.all_names(jsonb_agg(distinct hidden.hidden_attributes))
from kl_internal.hidden_contents as hidden
join kl_internal.objects as object on object.state_id = hidden.state_id and object.id = hidden.id
join kl_internal.masking_causes as masking on masking.hidden_cause = hidden.hidden_cause
join kl_internal.states as state on state.id = hidden.state_id
where object.closed_no is not null or state.deleted_at is not null
group by state.id, masking.cause, masking.past_remedy;

-- The rows of kl.incomplete_states for current objects with hidden strings: strings that are masked
-- because Kilolock cannot tell whether they are secret, as when a provider schema is missing. This
-- view reads every such object, which is slow, so the warnings after a query use
-- kl_internal.hidden_groups instead.
create or replace view kl_internal.hidden_gaps as
select
    state.id as state_id, state.name as state_name, state.environment_id, masking.cause,
    hidden.objects, masking.remedy, hidden.types as detail, true as affects_present,
    true as affects_history, kl_internal.all_names(hidden.lists) as attributes
from (
    select
        alike.state_id, alike.hidden_cause, sum(alike.objects)::bigint as objects,
        string_agg(distinct alike.type, ', ' order by alike.type) as types,
        jsonb_agg(distinct alike.hidden_attributes) as lists
    from (
        -- The "distinct" aggregates of the outer query sort their input. Grouping equal rows first
        -- leaves them fewer rows to sort.
        select
            object.state_id, object.hidden_cause, object.type, object.hidden_attributes,
            count(*) as objects
        from kl_internal.current_resources as object
        where object.hidden_cause is not null
        group by object.state_id, object.hidden_cause, object.type, object.hidden_attributes
    ) as alike
    group by alike.state_id, alike.hidden_cause
) as hidden
join kl_internal.masking_causes as masking on masking.hidden_cause = hidden.hidden_cause
join kl_internal.states as state on state.id = hidden.state_id;

-- Return the union of p_lists, a JSON array of arrays with the names of hidden attributes. A null
-- in place of an array means that any attribute may be hidden, and makes the result null.
create or replace function kl_internal.all_names(p_lists jsonb)
returns text[]
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select case when not p_lists @> '[null]' then array(
        select distinct name #>> '{}' from jsonb_path_query(p_lists, '$[*][*]') as name order by 1
    ) end;
$$;

-- The cause and the remedies that users see for each hidden_cause of kl_internal.contents.
create or replace view kl_internal.masking_causes as
select known.hidden_cause, known.cause, known.remedy, known.past_remedy
from (
    values
        (
            'no_schema', 'no schema',
            'run this in the root module: terraform providers schema -json | kl provider import -',
            'load the schema of the provider release that wrote them, with kl provider import'
        ),
        (
            'old_terraform', 'old Terraform', 'apply a change with Terraform 0.15 or later',
            'none; Terraform before 0.15 did not mark the copies of secrets'
        )
) as known (hidden_cause, cause, remedy, past_remedy);

-- The kind of each cause in kl_internal.content_gaps. Add a new cause here, too, because
-- notices/incomplete_notice.sql treats an unlisted cause as a problem that an import reported.
--
--   masking     queries see the objects, but not all of their strings
--   unreadable  queries cannot see the objects of some versions at all
create or replace view kl_internal.gap_kinds as
select masking.cause, 'masking' as kind from kl_internal.masking_causes as masking
union all
select masking.cause || ' in history', 'masking' from kl_internal.masking_causes as masking
union all
values
    ('encrypted', 'unreadable'),
    ('encrypted in history', 'unreadable'),
    ('pruned history', 'unreadable'),
    ('unknown history', 'unreadable');

-- The past revisions of objects that have hidden strings, in the states that the caller may read.
-- Some current revisions are included, too. The first branch reads the cache table change_index.
-- The second covers the versions that are still queued for that table. It reads their objects
-- directly, because kl_internal.unindexed_changes would also compare the versions, which is not
-- needed here.
create or replace view kl_internal.hidden_contents as
select
    indexed.state_id, indexed.new_id as id, indexed.type, indexed.hidden_cause,
    indexed.hidden_attributes
from kl_internal.indexed_changes as indexed
where indexed.hidden_cause is not null

union all

select state.id, content.id, content.type, content.hidden_cause, content.hidden_attributes
from kl_internal.queued_changes as queued
join kl_internal.permitted_states as state on state.id = queued.state_id
cross join lateral (
    select content.id, content.type, content.hidden_cause, content.hidden_attributes
    from kl_internal.contents as content
    where content.state_id = state.id and queued.versions @> content.opened_no
        and (content.closed_no is not null or state.deleted_at is not null)
    offset 0  -- masks only the objects of the queued versions
) as content
where content.hidden_cause is not null;

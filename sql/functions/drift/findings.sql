create or replace view kl.findings
with (security_barrier)
as
select
    state.name as state_name, finding.address, finding.deposed as deposed_key,
    kl_internal.type_of(state.id, finding.before_id) as type, finding.kind as drift_kind,
    nullif(finding.argument, '') as argument, shown.changes -> 0 ->> 'element' as element,
    kl_internal.describe_changes(shown.changes) as summary, shown.changes,
    finding.left_no is not null as is_older,
    kl_internal.no_plan_shows(finding) as is_hidden_from_plan, finding.plan_problem,
    finding.found_at as detected_at, finding.run_id as refresh_run_id, state.id as state_id,
    finding.path, finding.id as finding_id
from kl_internal.visible_states as state
join kl_internal.drift as finding on finding.open_state = state.id
cross join lateral (select kl_internal.finding_changes(finding) offset 0) as shown (changes);

comment on view kl.findings is
'One row for each argument, element or object that was changed outside Terraform, until that is
resolved. Secrets are masked.

kl.drift has the same drift with one row for each object.';
comment on column kl.findings.state_id is 'The ID of the state. Join views on it.';
comment on column kl.findings.state_name is 'The name of the state within its environment.';
comment on column kl.findings.address is 'The address of the resource instance.';
comment on column kl.findings.deposed_key is 'Null for the current object of the address.';
comment on column kl.findings.type is 'The resource type, such as aws_instance.';
comment on column kl.findings.drift_kind is
'As in kl.drift. Only changed and deleted need attention.';
comment on column kl.findings.argument is 'Null if the row is about the whole object.';
comment on column kl.findings.element is
'The key of an element of a shared argument, such as "tcp 22 0.0.0.0/0", or null.';
comment on column kl.findings.summary is 'The changes in one line. Null for a deleted object.';
comment on column kl.findings.changes is
'What differs: [{"path", "old", "new", "element"}]. Null for a deleted object.';
comment on column kl.findings.is_older is 'Whether an apply has left or stored the drift.';
comment on column kl.findings.is_hidden_from_plan is
'Whether the block is known to leave the argument to the provider, so that no plan shows this.';
comment on column kl.findings.plan_problem is
'Why the last refresh could not tell whether the configuration has adopted the drift, or null.';
comment on column kl.findings.detected_at is 'When the present value was first found.';
comment on column kl.findings.refresh_run_id is
'The run in kl.refresh_runs that found it. Null if kl apply or a pushed document did.';
comment on column kl.findings.path is 'Sorts in document order; see kl.address_path.';
comment on column kl.findings.finding_id is 'Unique within the state.';

create or replace function kl.list_findings(p_state text default null, p_all boolean default false)
returns setof kl.findings
language sql stable
as $$
    select finding.*
    from kl.findings as finding
    where (p_state is null or finding.state_id = (select kl.state_id(p_state)))
        and (p_state is null or (select kl.state_id(p_state)) is not null)  -- raises without rows
        and (p_all or finding.drift_kind in ('changed', 'deleted'))
    order by
        finding.state_name, finding.state_id, finding.path, finding.argument collate "C",
        finding.finding_id;
$$;

comment on function kl.list_findings(text, boolean) is
'List the rows of kl.findings, for one state or for all states.

p_all: also list the kinds ignored, computed and normalized.
Raises: KL001, KL101, KL102, KL201, KL206.';

-- The masked changes of one row of kl_internal.drift. Null for a deletion.
create or replace function kl_internal.finding_changes(p_finding kl_internal.drift)
returns jsonb
language plpgsql stable
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- a cached plan may date from when the table was small
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_argument constant text := p_finding.argument;
    v_old      jsonb;  -- the real and the masked attributes, as in kl_internal.contents
    v_new      record;
    v_schema   jsonb;
    v_old_name text;
    v_new_name text;
begin
    if p_finding.kind = 'deleted' then
        return null;
    end if;
    select content.compared into v_old
    from kl_internal.content_of(p_finding.state_id, p_finding.before_id) as content;
    select content.compared, content.type, content.provider into v_new
    from kl_internal.content_of(p_finding.state_id, p_finding.after_id) as content;
    if v_argument = '' then
        return kl_internal.real_changes(kl_internal.value_changes(
            p_finding.state_id, v_new.provider, v_new.type, v_old, v_new.compared
        ));
    end if;

    v_schema := kl_internal.member_schema(
        kl_internal.type_block(p_finding.state_id, v_new.type, v_new.provider), v_argument
    );
    if p_finding.element is not null then
        return kl_internal.element_changes(
            p_finding, case when not p_finding.is_added then v_old end, v_new.compared, v_schema,
            kl_internal.shared_arguments_of(v_new.type) -> v_argument
        );
    end if;
    v_old_name := kl_internal.effective_name(v_old -> 0, v_argument);
    v_new_name := kl_internal.effective_name(v_new.compared -> 0, v_argument);
    return kl_internal.real_changes(kl_internal.changes_below(
        v_argument, v_old -> 0 -> v_old_name, v_new.compared -> 0 -> v_new_name,
        kl_internal.masked_member(v_old -> 1, v_old_name),
        kl_internal.masked_member(v_new.compared -> 1, v_new_name), v_schema
    ));
end;
$$;

-- The changes of one element. Its key is shown only if the masked element has it, too.
create or replace function kl_internal.element_changes(
    p_finding kl_internal.drift,
    p_old     jsonb,
    p_new     jsonb,
    p_schema  jsonb,
    p_shared  jsonb
)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_argument constant text := p_finding.argument;
begin
    return (
        with sides as materialized (
            select distinct on (side.is_new)
                side.is_new, element.no, side.compared -> 0 -> v_argument -> element.no as real,
                masked.value as masked,
                case
                    when element.key = any (kl_internal.element_keys(
                        masked.value, p_shared ->> 'key', side.compared -> 0 ->> 'id'
                    )) then element.key
                    else '(sensitive value)'
                end as key
            from (values (false, p_old), (true, p_new)) as side (is_new, compared)
            cross join kl_internal.elements_of(side.compared -> 0, v_argument, p_shared) as element
            cross join coalesce(
                side.compared -> 1 -> v_argument -> element.no, '"(sensitive value)"'
            ) as masked (value)
            where kl_internal.text_digest(element.key) = p_finding.element
            order by side.is_new, element.no desc
        )
        select coalesce(jsonb_agg(
            change || jsonb_build_object('element', coalesce(new.key, old.key))
        ), '[]')
        from (select * from sides where not sides.is_new) as old
        full join (select * from sides where sides.is_new) as new on true
        cross join jsonb_array_elements(kl_internal.real_changes(kl_internal.changes_below(
            format('%s[%s]', v_argument, coalesce(new.no, old.no)), old.real, new.real, old.masked,
            new.masked, kl_internal.member_schema(p_schema, '0')
        ))) as change
    );
end;
$$;

-- A member of masked attributes, which may be masked as a whole. Inlined.
create or replace function kl_internal.masked_member(p_masked jsonb, p_name text)
returns jsonb
language sql immutable
as $$
    select case when jsonb_typeof(p_masked) = 'object' then p_masked -> p_name else p_masked end;
$$;

-- Changes without those between two kinds of empty. A tag with an empty value differs from no tag.
create or replace function kl_internal.real_changes(p_changes jsonb)
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(jsonb_agg(change.value order by change.no), '[]')
    from jsonb_array_elements(p_changes) with ordinality as change (value, no)
    where not (
        kl_internal.is_empty(change.value -> 'old') and kl_internal.is_empty(change.value -> 'new')
    ) or (
        not change.value ?& '{old,new}'
        and coalesce(change.value -> 'old', change.value -> 'new') = '""'
        and change.value ->> 'path' ~ '([^]]\.[\w-]+|"\])$'  -- it ends in the key of a map
    );
$$;

-- Masked changes in one line, such as `timeout 10 -> 300` or `ingress + tcp 22 0.0.0.0/0`.
create or replace function kl_internal.describe_changes(p_changes jsonb)
returns text
language plpgsql immutable
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        select string_agg(
            case
                when change.value ?& '{old,new}' then concat(
                    case when given.value ? 'element' then format(
                        '%s[%s]%s', split_part(change.value ->> 'path', '[', 1),
                        given.value -> 'element', substring(change.value ->> 'path' from '\](.*)')
                    ) else change.value ->> 'path' end,
                    ' ', kl_internal.short_value(change.value -> 'old'),
                    ' -> ', kl_internal.short_value(change.value -> 'new')
                )
                when change.value ->> 'path' ~ '^[\w-]+\[\d+\]$' and change.value ? 'element'
                    then concat_ws(
                        ' ', split_part(change.value ->> 'path', '[', 1), side.sign,
                        change.value ->> 'element'
                    )
                else concat_ws(
                    ' ', change.value ->> 'path', side.sign, kl_internal.short_value(side.value)
                )
            end,
            ', ' order by given.no, change.no
        )
        from jsonb_array_elements(p_changes) with ordinality as given (value, no)
        -- A policy is too long to read, so name the places in it.
        cross join kl_internal.parsed_document(given.value -> 'old') as old (document)
        cross join kl_internal.parsed_document(given.value -> 'new') as new (document)
        cross join jsonb_array_elements(case
            -- Only a masked value in it has changed.
            when old.document = new.document and given.value ->> 'new' like '%(sensitive value)%'
                then jsonb_build_array(
                    given.value || '{"old": "(sensitive value)", "new": "(sensitive value)"}'
                )
            when old.document <> new.document then kl_internal.changes_below(
                given.value ->> 'path', old.document, new.document, old.document, new.document, null
            )
            else jsonb_build_array(given.value)
        end) with ordinality as change (value, no)
        cross join lateral (
            select
                case when change.value ? 'new' then '+' else '-' end,
                coalesce(change.value -> 'new', change.value -> 'old')
        ) as side (sign, value)
    );
end;
$$;

-- Inlined.
create or replace function kl_internal.short_value(p_value jsonb)
returns text
language sql immutable
as $$
    select case
        when p_value = '"(sensitive value)"' then '(sensitive value)'
        when length(p_value::text) > 80 then left(p_value::text, 77) || '...'
        else p_value::text
    end;
$$;

create or replace function kl_internal.no_plan_shows(p_finding kl_internal.drift)
returns boolean
language plpgsql stable
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
as $$
declare
    v_with constant record := kl_internal.comparison_for(
        p_finding.state_id, p_finding.before_id, p_finding.address
    );
begin
    return p_finding.kind = 'changed' and kl_internal.is_hidden_from_plan(
        kl_internal.arguments_set_for(p_finding.state_id, p_finding.address), p_finding.argument,
        v_with.schema, v_with.shared
    );
end;
$$;

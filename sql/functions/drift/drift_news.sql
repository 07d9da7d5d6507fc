-- The rule: a finding is posted to the webhook once, and again whenever it drifts to another value.
-- The next refresh that has a webhook posts it. A field of kl.tolerated_fields is posted only the
-- first time that it changes, even if its finding ends and returns. That limit does not apply if a
-- plan would undo the change (verdict "undone"), or the configuration now sets it ("adopted").
--
-- A webhook has a wider audience than the views, so of a finding's values it gets only unmasked
-- numbers, Booleans, and the keys of elements in the collections of shared_arguments.sql, such as
-- "tcp 22 0.0.0.0/0" for a security group's rule.

create or replace function kl.drift_news(p_state text, p_slice text default '')
returns table (
    finding_id   bigint,
    address      text,
    deposed      text,
    change       text,
    is_inherited boolean,
    drift_kind   text,
    field        text,
    urgency      integer,
    line         bigint
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_paths    constant kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
    v_kinds    constant text[] := '{changed,deleted,tolerated}';
begin
    return query
    with objects as materialized (
        select array_agg(finding) as findings, case when not bool_and(finding.is_inherited) then
            kl_internal.shown_findings(v_state_id, finding.path, null, v_kinds)
        end as shown
        from kl_internal.drift as finding
        where finding.open_state = v_state_id and not finding.is_announced
            and finding.kind = any (v_kinds) and v_paths @> finding.path
            and not (kl_internal.is_named_once(finding) and exists (
                select
                from kl_internal.named_fields as named
                where named.state_id = v_state_id
                    and named.digest = kl_internal.field_digest(finding)
            ))
        group by finding.path
    ),
    news as materialized (
        select finding.*, worded.name, kl_internal.type_of(v_state_id, finding.before_id) as type,
            case
                when finding.kind = 'deleted' then worded.name
                when not finding.is_inherited
                    then kl_internal.public_change(finding, worded.name, own.shown -> 'changes')
            end as change,
            case
                when finding.kind = 'tolerated' then 3
                when finding.kind = 'deleted' or finding.element is not null then 1
                -- A change that no plan shows, such as a bucket's new policy, is urgent too.
                when own.shown -> 'is_hidden' = 'true' then 1
                else 2
            end as urgency
        from objects as object
        cross join unnest(object.findings) as finding
        cross join lateral (select object.shown -> finding.id::text) as own (shown)
        cross join lateral (
            select case
                when finding.kind <> 'deleted' then own.shown ->> 'name'
                when finding.after_id is null then 'deleted'
                else 'deleted (not confirmed)'
            end
        ) as worded (name)
    )
    select
        news.id, news.address, news.deposed, news.change, news.is_inherited, news.kind, news.name,
        news.urgency,
        dense_rank() over (order by news.urgency, news.type, news.name collate "C", news.element)
    from news
    order by news.path, news.argument collate "C", news.id;
end;
$$;

comment on function kl.drift_news(text, text) is
'List the findings not yet posted to a webhook, with descriptions that are safe to post.

field: the changed field''s name, without indexes and map keys. change: that name, with values only
if they are unmasked numbers or Booleans, or an element''s key, such as "tcp 22 0.0.0.0/0".
is_inherited: the drift was already in the state at its first refresh. The webhook''s message gives
only the number of those findings.
urgency: 3 (lowest) for a tolerated finding. Any other finding has 1 if it is a deletion, an
element or a change that no plan shows, or else 2.
line: a line number for the message, in the order of urgency. Findings with the same
urgency, type, field and element share a line. After posting, call kl.mark_findings_announced.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

create or replace function kl.mark_findings_announced(p_state text, p_findings bigint[])
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.lock_state_row(p_state)).id;
begin
    update kl_internal.drift as finding
    set is_announced = true
    where finding.state_id = v_state_id and finding.id = any (p_findings);
    perform kl_internal.remember_named_fields(v_state_id);
end;
$$;

comment on function kl.mark_findings_announced(text, bigint[]) is
'Record that some rows of kl.drift_news have been posted to a webhook.

Locks: state row. Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

-- Record the tolerated fields that have been posted, so that their later changes are not posted.
create or replace function kl_internal.remember_named_fields(p_state_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    insert into kl_internal.named_fields (state_id, digest)
    select p_state_id, kl_internal.field_digest(finding)
    from kl_internal.drift as finding
    where finding.open_state = p_state_id and finding.is_announced
        and kl_internal.is_named_once(finding)
    on conflict do nothing;
$$;

-- Whether a finding's field is posted only once. That is so if only fields of kl.tolerated_fields
-- or ignored fields differ (is_expected), and the last plan, if any, has left the change in place.
-- Inlined.
create or replace function kl_internal.is_named_once(p_finding kl_internal.drift)
returns boolean
language sql immutable
as $$
    select p_finding.is_expected and coalesce(p_finding.plan_verdict, 'left') = 'left';
$$;

-- The key of a finding's field in kl_internal.named_fields. It uses the object's ARN or cloud ID if
-- there is one, so that the key survives a move and the pruning of history.
create or replace function kl_internal.field_digest(p_finding kl_internal.drift)
returns uuid
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.text_digest(concat_ws(
        ' ', kl_internal.type_of(p_finding.state_id, p_finding.after_id),
        coalesce(nullif(live.attributes ->> 'arn', ''), live.attributes ->> 'id', p_finding.path),
        p_finding.argument, p_finding.field, p_finding.element
    ))
    from kl_internal.real_attributes(p_finding.state_id, p_finding.after_id) as live (attributes);
$$;

-- Describe a finding for the webhook, such as "retention_in_days 0 → 30". This uses p_name, the
-- field's name without indexes and map keys, because the change's path could reveal a map's key.
-- p_changes: the finding's masked changes, as in kl.findings.
create or replace function kl_internal.public_change(
    p_finding kl_internal.drift,
    p_name    text,
    p_changes jsonb
)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select concat_ws(' ', p_name, case
        when only_change ? 'element' then concat_ws(' ', case
            when only_change ->> 'path' !~ '^[\w-]+\[\d+\]$' or only_change ?& '{old,new}' then '~'
            when only_change ? 'new' then '+'
            else '-'
        end, only_change ->> 'element')
        when p_finding.element is not null
            then case when p_finding.is_added then '+ an element' else '- an element' end
        when jsonb_array_length(p_changes) = 1
            and array[jsonb_typeof(only_change -> 'old'), jsonb_typeof(only_change -> 'new')]
                <@ '{number,boolean}'
            then format('%s → %s', only_change -> 'old', only_change -> 'new')
    end)
    from (select p_changes -> 0) as first (only_change);
$$;

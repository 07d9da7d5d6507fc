-- The rule: a finding is announced once, by the first job with a webhook that runs after it was
-- found. A chat has a wider audience than the views, so of a finding's values it gets only unmasked
-- numbers, Booleans, and the keys of elements.

create or replace function kl.drift_news(p_state text, p_slice text default '')
returns table (finding_id bigint, address text, deposed text, change text, is_inherited boolean)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_paths    kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
begin
    return query
    select
        finding.id, finding.address, finding.deposed,
        case
            when finding.kind = 'deleted' and finding.after_id is null then 'deleted'
            when finding.kind = 'deleted' then 'deleted (not confirmed)'
            when not finding.is_inherited then
                kl_internal.public_change(finding.argument, kl_internal.finding_changes(finding))
        end,
        finding.is_inherited
    from kl_internal.drift as finding
    where finding.open_state = v_state_id and not finding.is_announced
        and finding.kind in ('changed', 'deleted') and v_paths @> finding.path
    order by finding.path, finding.argument collate "C", finding.id;
end;
$$;

comment on function kl.drift_news(text, text) is
'List the findings that no webhook has been told of, with words that a chat may show.

change: the argument, with values only if they are unmasked numbers or Booleans, or an element''s
key. is_inherited: a state''s first refresh found it in the stored values, so it is only counted.
Afterwards, call kl.mark_findings_announced.
Raises: KL001, KL101, KL102, KL201, KL205, KL206.';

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
end;
$$;

comment on function kl.mark_findings_announced(text, bigint[]) is
'Record that a webhook has been told of some rows of kl.drift_news.

Locks: state row. Raises: KL001, KL101, KL102, KL201, KL206.';

-- The path of a change is left out, because it may have the key of a map.
create or replace function kl_internal.public_change(p_argument text, p_changes jsonb)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select concat_ws(' ', p_argument, case
        when only_change ? 'element' then concat_ws(' ', case
            when only_change ->> 'path' !~ '^[\w-]+\[\d+\]$' or only_change ?& '{old,new}' then '~'
            when only_change ? 'new' then '+'
            else '-'
        end, only_change ->> 'element')
        when jsonb_array_length(p_changes) = 1
            and array[jsonb_typeof(only_change -> 'old'), jsonb_typeof(only_change -> 'new')]
                <@ '{number,boolean}'
            then format('%s → %s', only_change -> 'old', only_change -> 'new')
    end)
    from (select p_changes -> 0) as first (only_change);
$$;

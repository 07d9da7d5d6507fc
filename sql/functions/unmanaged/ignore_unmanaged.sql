create or replace function kl.ignore_unmanaged(
    p_reason      text,
    p_type        text default '*',
    p_name        text default '*',
    p_tag         text default '',
    p_environment text default ''
)
returns bigint
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment constant kl_internal.named_environments :=
        kl_internal.writable_environment(p_environment);
    v_problem     constant text := case
        when coalesce(trim(p_reason), '') = '' then 'a rule needs a reason'
        when coalesce(p_name, '') = '' then 'a rule needs a name; use * for any'
        when p_tag is null or p_tag ^@ '=' then 'invalid tag: use KEY or KEY=VALUE'
        when octet_length(p_type || p_name || p_tag) > 2000 then 'the rule is over 2,000 bytes long'
        when not exists (
            select
            from kl_internal.listed_types as listed
            where listed.type like kl_internal.like_pattern(p_type)
        ) then format('no listed type matches "%s"; use a type that kl unmanaged shows', p_type)
    end;
    v_before      bigint;
begin
    if v_problem is not null then
        raise exception using errcode = 'KL001', message = v_problem, detail = '{}';
    end if;
    perform kl_internal.keep_environment(v_environment.id);
    perform kl_internal.lock_listings(v_environment.id);
    v_before := kl_internal.count_ignored(v_environment.id);
    insert into kl_internal.unmanaged_rules (environment_id, type, name, tag, reason, actor)
    values (v_environment.id, p_type, p_name, p_tag, p_reason, kl_internal.actor())
    on conflict on constraint unmanaged_rules_pkey do update
    set reason = excluded.reason, actor = excluded.actor, created_at = now();
    perform kl_internal.record_event(null, 'ignore_unmanaged', json_build_object(
        'environment', v_environment.name, 'type', p_type, 'name', p_name, 'tag', p_tag,
        'reason', p_reason
    ));
    return kl_internal.count_ignored(v_environment.id) - v_before;
end;
$$;

comment on function kl.ignore_unmanaged(text, text, text, text, text) is
'Add a rule that ignores matching unmanaged objects, including those that are found later.

In each pattern, * stands for any characters. An object must match p_type (its resource type),
p_name (its name or cloud ID) and p_tag. p_tag: KEY or KEY=VALUE, or empty for any tags. If p_name
is * and p_tag is empty, kl refresh -unmanaged also stops searching the cloud for the matching
types. p_environment: WORKSPACE/ENVIRONMENT, or empty for the default environment. Needs state:write
for the whole environment. Returns the number of rows of kl.unmanaged that become ignored, or null
if the caller lacks state:view for the whole environment.
Raises: KL001, KL002, KL101, KL102, KL206, KL310.
Tags: private.';

create or replace function kl.remove_unmanaged_rule(
    p_type        text default '*',
    p_name        text default '*',
    p_tag         text default '',
    p_environment text default ''
)
returns bigint
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment constant kl_internal.named_environments :=
        kl_internal.writable_environment(p_environment);
    v_rule        constant json := json_build_object(
        'environment', v_environment.name, 'type', p_type, 'name', p_name, 'tag', p_tag
    );
    v_before      bigint;
begin
    perform kl_internal.keep_environment(v_environment.id);
    perform kl_internal.lock_listings(v_environment.id);
    v_before := kl_internal.count_ignored(v_environment.id);
    delete from kl_internal.unmanaged_rules as rule
    where rule.environment_id = v_environment.id
        and (rule.type, rule.name, rule.tag) = (p_type, p_name, p_tag);
    if not found then
        raise exception using
            errcode = 'KL203', detail = v_rule,
            message = format(
                'environment %s has no such rule; see: kl unmanaged ignore -list',
                v_environment.name
            );
    end if;
    perform kl_internal.record_event(null, 'remove_unmanaged_rule', v_rule);
    return v_before - kl_internal.count_ignored(v_environment.id);
end;
$$;

comment on function kl.remove_unmanaged_rule(text, text, text, text) is
'Remove a rule that kl.ignore_unmanaged added.

The arguments must equal those with which the rule was added: * is not a wildcard here. Returns the
number of rows of kl.unmanaged that are no longer ignored, or null if the caller lacks state:view
for the whole environment.
Raises: KL002, KL101, KL102, KL203, KL206, KL310.
Tags: private.';

create or replace view kl.unmanaged_rules
with (security_barrier)
as
select
    environment.name as environment, rule.type, rule.name, nullif(rule.tag, '') as tag, rule.reason,
    rule.actor, rule.created_at
from kl_internal.visible_environments as environment
cross join lateral (
    select rule.*
    from kl_internal.unmanaged_rules as rule
    where rule.environment_id = environment.id
    offset 0  -- blocks filter pushdown, or EXPLAIN would count other environments' rows
) as rule;

comment on view kl.unmanaged_rules is
'One row for each rule of kl unmanaged ignore. The built-in rules are not shown.';

create or replace function kl.list_unmanaged_rules(p_environment text default null)
returns setof kl.unmanaged_rules
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environments constant text[] := array(
        select viewed.name from kl_internal.viewed_environments(p_environment) as viewed
    );
begin
    return query
    select rule.*
    from kl.unmanaged_rules as rule
    where rule.environment = any (v_environments)
    order by rule.environment, rule.type collate "C", rule.name collate "C", rule.tag collate "C";
end;
$$;

comment on function kl.list_unmanaged_rules(text) is
'List the rows of kl.unmanaged_rules.

p_environment: as for kl.list_unmanaged.
Raises: KL101, KL102, KL206.
Tags: analysts, report.';

-- The reasons of the built-in and user-defined ignore rules that match an object. Rules see only
-- masked tags, so a rule cannot confirm a guessed secret.
create or replace function kl_internal.matching_rules(p_object kl_internal.unmatched_objects)
returns table (reason text)
language sql stable
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
as $$
    select rule.reason
    from kl_internal.built_in_rules as rule
    where p_object.type ~ rule.type and p_object.name ~ rule.name and (rule.tag is null or exists (
        select
        from jsonb_each_text(p_object.tags) as tag
        where tag.key || '=' || tag.value ~ rule.tag
    ))
    union all
    select rule.reason
    from kl_internal.unmanaged_rules as rule
    where rule.environment_id = p_object.environment_id
        and p_object.type like kl_internal.like_pattern(rule.type)
        and (
            p_object.name like kl_internal.like_pattern(rule.name)
            or p_object.resource_id like kl_internal.like_pattern(rule.name)
        )
        and (rule.tag = '' or exists (
            select
            from jsonb_each_text(p_object.tags) as tag
            where case
                when strpos(rule.tag, '=') = 0 then tag.key else tag.key || '=' || tag.value
            end like kl_internal.like_pattern(rule.tag)
        ));
$$;

-- Return the resource types of which a rule ignores every object. Providers are not asked to list
-- these types, and kl.listing_gaps does not report them as never listed.
create or replace function kl_internal.skipped_types(p_environment_id uuid)
returns text[]
language sql stable
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select distinct listed.type
        from kl_internal.unmanaged_rules as rule
        join kl_internal.listed_types as listed
            on listed.type like kl_internal.like_pattern(rule.type)
        where rule.environment_id = p_environment_id and rule.name = '*' and rule.tag = ''
        order by listed.type
    );
$$;

-- Convert a pattern whose only wildcard is * to a LIKE pattern. Inlined.
create or replace function kl_internal.like_pattern(p_pattern text)
returns text
language sql immutable parallel safe
as $$
    select replace(replace(replace(replace(p_pattern, '\', '\\'), '%', '\%'), '_', '\_'), '*', '%');
$$;

-- Count the ignored objects. Null if the caller may not view the whole environment, because the
-- count would reveal whether a guessed name exists.
create or replace function kl_internal.count_ignored(p_environment_id uuid)
returns bigint
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select count(object.ignored_reason)
    from kl_internal.unmanaged_objects as object
    where object.environment_id = p_environment_id
    having kl_internal.may('state:view', p_environment_id, '');
$$;

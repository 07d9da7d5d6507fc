create or replace function kl.ignore_drift(
    p_state     text,
    p_address   text,
    p_attribute text,
    p_reason    text
)
returns bigint
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.lock_state_row(p_state)).id;
    v_name     constant text := '[^].["[:space:],]+';
    v_path     constant text := format(
        '^%1$s(\.%1$s|\[(\d+|\*|(\w+=)?"([^"\\]|\\["\\])*")\])*$', v_name
    );
    v_problem  text := case
        when coalesce(trim(p_reason), '') = '' then 'a rule needs a reason'
        when (p_address ~ v_path and p_address ~ '[.*]') is not true then format(
            'invalid address "%s": use a pattern such as aws_instance.web, module.app or '
                'aws_autoscaling_group.*', p_address
        )
        when (p_attribute ~ v_path) is not true then format(
            'invalid attribute "%s": use a pattern such as desired_capacity, tags.owner, '
                'tags["kubernetes.io/*"] or ingress[description="k8s*"]', p_attribute
        )
        when octet_length(p_address || p_attribute) > 2000 then 'the rule is over 2,000 bytes long'
    end;
begin
    if v_problem is not null then
        raise exception using errcode = 'KL001', message = v_problem, detail = '{}';
    end if;
    insert into kl_internal.drift_rules (state_id, source, address, attribute, reason, actor)
    values (v_state_id, 'user', p_address, p_attribute, p_reason, kl_internal.actor())
    on conflict (state_id, source, address, attribute) do update
    set reason = excluded.reason, actor = excluded.actor, created_at = now();
    perform kl_internal.record_event(v_state_id, 'ignore_drift', json_build_object(
        'address', p_address, 'attribute', p_attribute, 'reason', p_reason
    ));
    return kl_internal.classify_findings(v_state_id);
end;
$$;

comment on function kl.ignore_drift(text, text, text, text) is
'Add a rule that gives changes to an attribute the drift kind "ignored".

p_address: a module, resource or instance, where * stands for any characters. p_attribute: a path
such as tags.owner, with everything below it, where * stands for any characters of one name, key or
index. ingress["tcp 22 *"] selects elements by their key, and ingress[description="k8s*"] by a
field. A deletion is never ignored. Returns how many objects have open findings that changed their
kind.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

create or replace function kl.remove_drift_rule(p_state text, p_address text, p_attribute text)
returns bigint
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.lock_state_row(p_state)).id;
    v_rule     json := json_build_object('address', p_address, 'attribute', p_attribute);
begin
    delete from kl_internal.drift_rules as r
    where r.state_id = v_state_id and r.source = 'user' and r.address = p_address
        and r.attribute = p_attribute;
    if not found then
        raise exception using
            errcode = 'KL203', detail = v_rule,
            message = format(
                'state "%s" has no rule for %s and %s; to remove an ignore_changes entry, edit the '
                    'Terraform configuration', p_state, p_address, p_attribute
            );
    end if;
    perform kl_internal.record_event(v_state_id, 'remove_drift_rule', v_rule);
    return kl_internal.classify_findings(v_state_id);
end;
$$;

comment on function kl.remove_drift_rule(text, text, text) is
'Remove a rule that kl.ignore_drift added.

Returns how many objects with open drift changed their kind.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL203, KL206.
Tags: private.';

create or replace view kl.drift_rules
with (security_barrier)
as
select
    s.name as state_name, r.address, r.attribute, r.source, r.reason, r.actor, r.created_at,
    s.id as state_id
from kl_internal.visible_states as s
join kl_internal.drift_rules as r on r.state_id = s.id;

comment on view kl.drift_rules is
'One row for each attribute whose changes get the drift kind "ignored".

source: "user" for a rule of kl drift ignore, or "configuration" for an entry of ignore_changes, as
a refresh or an apply in the root module read it. The attribute * stands for all attributes.';

create or replace function kl.list_drift_rules(p_state text)
returns setof kl.drift_rules
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read')).id;
begin
    return query
    select r.*
    from kl.drift_rules as r
    where r.state_id = v_state_id
    order by r.source desc, r.address collate "C", r.attribute collate "C";
end;
$$;

comment on function kl.list_drift_rules(text) is
'List the rows of kl.drift_rules for one state.

Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, report.';

-- Replace the recorded ignore_changes with p_ignored, such as {"aws_instance.web": ["tags"]}. A
-- block with objects outside p_paths belongs to another slice, and keeps its recorded entries.
create or replace function kl_internal.record_ignore_changes(
    p_state_id uuid,
    p_paths    kl_internal.paths,
    p_ignored  jsonb
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate the row count
as $$
    with others as materialized (
        select distinct b.config_path
        from kl_internal.objects_at(
            p_state_id, (kl_internal.current_version(p_state_id)).version_no, '{(,)}' - p_paths
        ) as o
        cross join lateral kl_internal.block_of(p_state_id, o.block) as b
    ),
    given as materialized (
        select b.key as address, a.attribute
        from jsonb_each(p_ignored) as b
        cross join jsonb_array_elements_text(b.value) as a (attribute)
        where kl_internal.address_path(b.key) not in (select o.config_path from others as o)
    ),
    removed as (
        delete from kl_internal.drift_rules as r
        where r.state_id = p_state_id and r.source = 'configuration'
            and kl_internal.address_path(r.address) not in (select o.config_path from others as o)
            and (r.address, r.attribute) not in (select g.address, g.attribute from given as g)
    )
    insert into kl_internal.drift_rules (state_id, source, address, attribute, reason, actor)
    select
        p_state_id, 'configuration', g.address, g.attribute, 'ignore_changes',
        (select kl_internal.actor())
    from given as g
    -- Skip an entry that is too long for an index row.
    where octet_length(g.address || g.attribute) <= 2000
    on conflict do nothing;
$$;

create or replace view kl.sensitive_marks
with (security_barrier)
as
select distinct
    m.state_id, s.name as state_name, kl_internal.path_address(m.config_path) as config_address,
    kl_internal.marked_attribute(p.path) as attribute, m.upstream, m.output
from kl_internal.visible_states as s
join kl_internal.sensitive_marks as m on m.state_id = s.id
cross join jsonb_array_elements(m.marks) as p (path);

comment on view kl.sensitive_marks is
'The attributes and outputs that are marked as sensitive, and where each mark came from.

attribute is the marked path, in which * stands for any element. It is empty if the whole value is
marked. upstream and output name the other state and its output, if that output''s secret was found
in the attribute. Both are null for other marks, such as Terraform''s own, and empty if an earlier
Kilolock release did not record them. The marks of provider schemas are not listed.';

create or replace function kl.remove_marks(
    p_state     text,
    p_upstream  text,
    p_output    text,
    p_address   text default null,
    p_attribute text default null
)
returns table (config_address text, attribute text)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   constant kl_internal.states := kl_internal.lock_state_row(p_state, false, 'admin');
    v_removed kl_internal.sensitive_marks[];
begin
    perform kl_internal.lock_upstreams(v_state.id);
    with removed as (
        delete from kl_internal.sensitive_marks as m
        where m.state_id = v_state.id and m.upstream = p_upstream and m.output = p_output
            and (p_address is null or kl_internal.path_address(m.config_path) = p_address)
            and (p_attribute is null or kl_internal.marked_attribute(m.marks -> 0) = p_attribute)
        returning m
    )
    select array_agg(r.m) into v_removed from removed as r;
    if v_removed is null then
        raise exception using
            errcode = 'KL203', detail = json_build_object('state', p_state),
            message = format(
                'state "%s" has no such mark from another state; see kl.sensitive_marks', p_state
            );
    end if;
    -- Record the matches that caused these marks, so that later searches for upstream secrets do
    -- not mark the same secret in the same attribute again.
    insert into kl_internal.removed_marks (state_id, digest)
    select v_state.id, f.digest
    from kl_internal.find_secrets(v_state.id, null, null) as f
    where f.upstream = p_upstream and f.output = p_output
        and (f.config_path, f.marks) in (select r.config_path, r.marks from unnest(v_removed) as r)
    on conflict do nothing;
    perform kl_internal.forget_secrets(v_state.id);
    perform kl_internal.invalidate_states(array[v_state.id]);
    perform kl_internal.record_event(v_state.id, 'remove_marks', json_build_object(
        'upstream', p_upstream, 'output', p_output, 'address', p_address, 'attribute', p_attribute,
        'marks', cardinality(v_removed)
    ));
    return query
    select kl_internal.path_address(r.config_path), kl_internal.marked_attribute(r.marks -> 0)
    from unnest(v_removed) as r
    order by 1, 2;
end;
$$;

comment on function kl.remove_marks(text, text, text, text, text) is
'Remove the marks that an output of another state has caused in a state, and return them.

The arguments match the columns of kl.sensitive_marks. The marks of Terraform cannot be removed. The
same value is not marked there again, but a new value of the output is. For administrators; each
call is recorded in kl.events.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL203, KL206.
Tags: public.';

-- A sensitive path as text, such as env.*.url.
create or replace function kl_internal.marked_attribute(p_path jsonb)
returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(string_agg(case
        when s.step ->> 'type' = 'get_attr' then s.step ->> 'value'
        when s.step #>> '{value,type}' = 'string' then s.step #>> '{value,value}'
        else '*'
    end, '.' order by s.no), '')
    from jsonb_path_query(p_path, '$[*]') with ordinality as s (step, no);
$$;

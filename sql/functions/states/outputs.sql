create or replace view kl.outputs
with (security_barrier)
as
select
    c.state_id, c.state_name, c.name, c.attributes as value, c.document -> 'type' as type,
    c.document @> '{"sensitive": true}' as sensitive, c.opened_no as create_version_no,
    c.serial as create_serial, c.created_at
from kl_internal.current_contents as c
where c.mode = 'output'
union all
-- An output that has moved to another slice, which has not saved since.
select
    state.id, state.name, c.name, c.attributes, c.document -> 'type',
    c.document @> '{"sensitive": true}', c.opened_no, c.serial, c.created_at
from kl_internal.clear_states as state
cross join lateral (
    select distinct own.equal_id
    from kl_internal.slice_outputs as own
    where own.state_id = state.id and own.has_moved
) as moved
cross join lateral (
    select content.*
    from kl_internal.contents as content
    where content.state_id = state.id and content.id = moved.equal_id
    offset 0  -- forces an index lookup, whatever the row estimates
) as c;

comment on view kl.outputs is
'One row for each output of each state. An output that was ever sensitive is masked.

A value whose name suggests a secret, such as password, is masked, too.';

-- The outputs that are stored in the rows of their slices (slices/clashing_outputs.sql). equal_id:
-- the last row of kl_internal.objects with that name, if it has the same value. Only such a row can
-- be masked, so kl.outputs shows it in place of the slice's copy. has_moved: that row's owner has
-- given up the name.
create or replace view kl_internal.slice_outputs as
select
    slice.state_id, slice.name as slice, clash.name, last.id as equal_id,
    last.closed_no is not null as has_moved
from kl_internal.slices as slice
cross join lateral unnest(slice.clashing, slice.clashing_bodies) as clash (name, body)
left join lateral (
    select stored.id, stored.closed_no, stored.body
    from (
        select object.id, object.opened_no, object.closed_no, object.body
        from kl_internal.objects as object
        where object.state_id = slice.state_id and object.closed_no is null
            and object.path = kl.address_path('output.' || clash.name)
        union all  -- each half has an index of its own
        select object.id, object.opened_no, object.closed_no, object.body
        from kl_internal.objects as object
        where object.state_id = slice.state_id and object.closed_no is not null
            and object.path = kl.address_path('output.' || clash.name)
        offset 0
    ) as stored
    order by stored.opened_no desc
    limit 1
) as last on last.body::text = clash.body::text
where slice.clashing <> '{}';

create or replace function kl.read_outputs(
    p_state  text,
    p_output text default null,
    p_slice  text default ''
)
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_outputs constant json := kl.stored_outputs(p_state, p_slice);
    v_value   json;
begin
    if p_slice = '' then
        perform kl_internal.require_undisputed(
            (kl_internal.find_state(p_state, 'outputs:read')).id, p_state, p_output
        );
    end if;
    if p_output is null then
        return v_outputs;
    end if;
    v_value := kl_internal.json_member(kl_internal.json_member(v_outputs, p_output), 'value');
    if v_value is null then
        raise exception using
            errcode = 'KL203', detail = json_build_object('output', p_output),
            message = format('state %s has no output %s', p_state, p_output);
    end if;
    return v_value;
end;
$$;

comment on function kl.read_outputs(text, text, text) is
'Read the outputs of a state as terraform output -json prints them, including sensitive values.

p_output: only the value of this output. p_slice is required if slices have different values for an
output that is read. The permission outputs:read is enough. The server offers the result at
/v1/outputs/STATE, too.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL203, KL205, KL206.
Tags: public.';

create or replace function kl.stored_outputs(p_state text, p_slice text default '')
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   kl_internal.states%rowtype := kl_internal.find_state(
        p_state, 'outputs:read', p_slice
    );
    v_outputs text;
begin
    if (
        select v.encrypted
        from kl_internal.state_versions as v
        where v.state_id = v_state.id and v.version_no = v_state.version_no
    ) then
        raise exception using
            errcode = 'KL002', detail = json_build_object('state', p_state),
            message = format('state %s is encrypted by its client; use: tofu output', p_state);
    end if;

    select
        string_agg(
            format(
                '%s:{"sensitive":%s,"type":%s,"value":%s}', to_json(o.name),
                to_json(kl_internal.projected(o.body) @> '{"sensitive": true}'),
                coalesce(kl_internal.json_member(o.body, 'type'), '"dynamic"'),
                coalesce(kl_internal.json_member(o.body, 'value'), 'null')
            ),
            ',' order by o.name collate "C"
        )
    into v_outputs
    from kl_internal.find_slice(v_state.id, p_slice) as s
    cross join lateral kl_internal.visible_outputs(
        v_state.id, v_state.version_no, p_slice, s.writes + s.reads + s.seen
    ) as o;
    return format('{%s}', v_outputs);
end;
$$;

comment on function kl.stored_outputs(text, text) is
'Read the outputs in the document of a state or slice, in the format of kl.read_outputs.

Unlike that function, it succeeds if slices have different values for an output.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL205, KL206.
Tags: private.';

-- Return a field of a json value exactly as it was written. The operator -> fails if a NUL or half
-- a surrogate pair is anywhere in the text, so \u escapes are disguised first and restored
-- afterwards.
create or replace function kl_internal.json_member(p_value json, p_name text)
returns json
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select replace(replace(
        (replace(replace(p_value::text, '\/', '\//'), '\u', '\/u')::json -> p_name)::text,
        '\/u', '\u'
    ), '\//', '\/')::json;
$$;

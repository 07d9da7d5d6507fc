create or replace view kl.outputs
with (security_barrier)
as
select
    c.state_id, c.state_name, c.name, c.attributes as value, c.document -> 'type' as type,
    c.document @> '{"sensitive": true}' as sensitive, c.opened_no as create_version_no,
    c.serial as create_serial, c.created_at
from kl_internal.current_contents as c
where c.mode = 'output';

comment on view kl.outputs is
'One row for each output of each state. An output that was ever sensitive is masked.';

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
    v_state   kl_internal.states%rowtype := kl_internal.find_state(
        p_state, 'outputs:read', p_slice
    );
    v_outputs text;
    v_value   json;
begin
    if (
        select v.encrypted
        from kl_internal.state_versions as v
        where v.state_id = v_state.id and v.version_no = v_state.version_no
    ) then
        raise exception using
            errcode = 'KL002', detail = json_build_object('state', p_state),
            message = format('the client encrypts state %s; use: tofu output', p_state);
    end if;

    select
        string_agg(
            format(
                '%s:{"sensitive":%s,"type":%s,"value":%s}', to_json(b.name),
                to_json(kl_internal.projected(o.body) @> '{"sensitive": true}'),
                coalesce(kl_internal.json_member(o.body, 'type'), '"dynamic"'),
                coalesce(kl_internal.json_member(o.body, 'value'), 'null')
            ),
            ',' order by b.name collate "C"
        ),
        (
            array_agg(kl_internal.json_member(o.body, 'value')) filter (where b.name = p_output)
        )[1]
    into v_outputs, v_value
    from kl_internal.find_slice(v_state.id, p_slice) as s
    cross join lateral kl_internal.open_objects(
        v_state.id, (s.writes + s.reads + s.seen) * kl_internal.paths_below('{output}')
    ) as o
    cross join lateral kl_internal.block_of(o.state_id, o.block) as b;

    if p_output is null then
        return format('{%s}', v_outputs);
    elsif v_value is null then
        raise exception using
            errcode = 'KL203', detail = json_build_object('output', p_output),
            message = format('state %s has no output %s', p_state, p_output);
    end if;
    return v_value;
end;
$$;

comment on function kl.read_outputs(text, text, text) is
'Read the outputs of a state as terraform output -json prints them, sensitive ones included.

p_output: only the value of this one. The permission outputs:read is enough. The server offers this
at /v1/outputs/STATE, too.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL203, KL205, KL206.';

-- A member of a json, as it was written. json -> fails on a NUL or half a surrogate pair that is
-- anywhere in the text, so this hides the escapes from it.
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

create or replace view kl.remote_state_reads
with (security_barrier)
as
select
    r.state_id, r.state_name, r.address, r.reads_state, t.state_id as reads_state_id,
    r.created_at as read_since
from (
    select c.*, kl_internal.read_state_url(coalesce(
        c.attributes #>> '{config,value,address}', c.attributes #>> '{config,address}'
    )) as reads_state
    from kl_internal.current_contents as c
    where c.mode = 'data' and c.type = 'terraform_remote_state'
        and c.attributes @> '{"backend": "http"}'
) as r
left join (
    select s.id as state_id, n.name
    from kl_internal.visible_states as s
    join kl_internal.environments as e on e.id = s.environment_id
    join kl_internal.workspaces as w on w.id = e.workspace_id
    cross join lateral (
        select w.public_id || '/' || e.public_id || '/' || s.name
        union all
        select s.name where e.is_default
    ) as n (name)
) as t on t.name = r.reads_state
where r.reads_state is not null;

comment on view kl.remote_state_reads is
'Which state reads the outputs of which other one: one row for each terraform_remote_state with a
URL of Kilolock.

The host is not compared, since a server may have several names. reads_state_id is null if there is
no state with that name.';

create or replace function kl.output_consumers(p_state text)
returns table (state_id uuid, state_name text, address text, read_since timestamptz)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := kl.state_id(p_state);
begin
    return query
    select r.state_id, r.state_name, r.address, r.read_since
    from kl.remote_state_reads as r
    where r.reads_state_id = v_state_id;
end;
$$;

comment on function kl.output_consumers(text) is
'List the states that read the outputs of a state, with their terraform_remote_state data sources.

Raises: KL001, KL101, KL102, KL201, KL206.';

-- The name of the state in a URL of the HTTP backend. Null for any other URL.
create or replace function kl_internal.read_state_url(p_url text)
returns text
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name text := substring(p_url from '^https?://[^?#]*?/v1/states/([^?#]+)');
begin
    return convert_from(string_agg(
        case
            when p.part[1] ~ '^%.' then decode(substr(p.part[1], 2), 'hex')
            else convert_to(p.part[1], 'UTF8')
        end,
        '' order by p.no
    ), 'UTF8')
    from regexp_matches(v_name, '%[0-9a-fA-F]{2}|[^%]+|%', 'g') with ordinality as p (part, no);
exception
    when character_not_in_repertoire or untranslatable_character or invalid_parameter_value then
        return null;  -- no name has such characters
end;
$$;

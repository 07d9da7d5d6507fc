-- Wherever a state has a secret of a state that it reads, that attribute or output gets a sensitive
-- mark, as if Terraform had kept it. So it outlasts the upstream's history, and follows moves.
-- A write searches its new objects for all secrets, and a new secret is searched for in all stored
-- objects. A lock on the upstream's name makes sure that one of the two sees the other.
-- A reader names its upstream by its name, or by the location that it was imported from. No name
-- looks like a location, which has an empty part.

-- Record the states that these objects and the staged ones read, if they are terraform_remote_state
-- data sources.
create or replace function kl_internal.find_upstreams(p_state_id uuid, p_ids bigint[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.record_upstreams(p_state_id, array_agg(coalesce(
        kl_internal.read_state_url(coalesce(
            d.document #>> '{attributes,config,value,address}',
            d.document #>> '{attributes,config,address}'
        )),
        kl_internal.read_location(
            d.document, (select s.origin from kl_internal.states as s where s.id = p_state_id)
        )
    )))
    from (
        select o.address, o.body
        from unnest(p_ids) as i (id)
        cross join lateral kl_internal.object_of(p_state_id, i.id) as o
        union all
        select s.address, s.body
        from kl_internal.staged_objects as s
        where s.xact = pg_current_xact_id() and kl_internal.is_shared(s.address)
    ) as o
    cross join lateral kl_internal.projected(o.body) as d (document)
    where not starts_with(o.address, 'output.')
    having count(*) > 0;
end;
$$;

-- From now on, and in all its history, a state counts as a reader of these states.
create or replace function kl_internal.record_upstreams(p_state_id uuid, p_names text[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    insert into kl_internal.upstreams (state_id, place, name)
    select p_state_id, left(n.name, -length(u.name)), u.name
    from unnest(p_names) as n (name)
    cross join lateral kl.unqualified_name(n.name) as u (name)
    where u.name <> '' and octet_length(n.name) <= 2500  -- no state has a longer name
    on conflict do nothing;
    if found then
        perform kl_internal.mark_secrets(p_state_id, kl_internal.upstream_secrets(p_state_id));
    end if;
end;
$$;

-- Which state of this database reads which other one, deleted states included.
create or replace view kl_internal.readers as
select u.state_id as reader_id, s.id as upstream_id, s.environment_id
from kl_internal.upstreams as u
join kl_internal.states as s on s.name = u.name
join kl_internal.environments as e on e.id = s.environment_id
join kl_internal.workspaces as w on w.id = e.workspace_id
where u.place = w.public_id || '/' || e.public_id || '/' or (u.place = '' and e.is_default)
union all
select u.state_id, s.id, s.environment_id
from kl_internal.upstreams as u
join kl_internal.states as s on s.origin = u.name;

-- The secrets of all states that a state reads. None is added until the transaction ends.
create or replace function kl_internal.upstream_secrets(p_state_id uuid)
returns text[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
begin
    perform kl_internal.lock_upstreams(p_state_id);
    return array(
        select distinct k.value
        from kl_internal.readers as r
        join kl_internal.output_secrets as k on k.state_id = r.upstream_id
        where r.reader_id = p_state_id and k.is_secret
    );
end;
$$;

create or replace function kl_internal.lock_upstreams(p_state_id uuid)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform pg_advisory_xact_lock_shared(kl_internal.secrets_key(coalesce(
        case when u.name ~ '(^|/)/' then '' end,  -- a location has no environment
        nullif(split_part(u.place, '/', 2), ''),
        (select e.public_id from kl_internal.environments as e where e.is_default)
    ), u.name))
    from kl_internal.upstreams as u
    where u.state_id = p_state_id
    order by u.name ~ '(^|/)/';  -- names before locations, as in lock_secrets
end;
$$;

-- Wait for the writes of a state's readers. Upstreams are locked first, so that only states that
-- pass secrets to each other can deadlock. The server then repeats the write.
create or replace function kl_internal.lock_secrets(p_state_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.lock_upstreams(p_state_id);
    select pg_advisory_xact_lock(kl_internal.secrets_key(e.public_id, s.name))
    from kl_internal.states as s
    join kl_internal.environments as e on e.id = s.environment_id
    where s.id = p_state_id;
    select pg_advisory_xact_lock(kl_internal.secrets_key('', s.origin))
    from kl_internal.states as s
    where s.id = p_state_id and s.origin is not null;
$$;

-- States share 1,024 locks, so that a transaction over all states cannot fill the lock table.
-- With the name alone, all readers that are named like their upstream would deadlock.
create or replace function kl_internal.secrets_key(p_environment text, p_name text)
returns bigint
language sql immutable
as $$
    select hashtextextended('kl_internal.output_secrets', hashtext(p_environment || p_name) & 1023);
$$;

-- Mark new secrets of a state in all states that read it. The caller has called lock_secrets.
create or replace function kl_internal.mark_in_readers(p_state_id uuid, p_secrets text[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_secrets is not null then
        perform kl_internal.mark_secrets(r.id, p_secrets)
        from (
            select distinct r.reader_id as id
            from kl_internal.readers as r
            where r.upstream_id = p_state_id
            order by 1
        ) as r;
    end if;
end;
$$;

-- Mark the paths where objects have one of the secrets. p_ids: null for the whole history.
create or replace function kl_internal.mark_secrets(
    p_state_id uuid,
    p_secrets  text[],
    p_ids      bigint[] default null
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set jit = off
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_paths      text[];
    v_has_output boolean;
begin
    if p_secrets = '{}' then
        return;
    elsif p_ids is null then
        p_ids := array(select o.id from kl_internal.objects as o where o.state_id = p_state_id);
    end if;
    with found as materialized (
        select distinct b.config_path, b.mode, jsonb_build_array(
            case b.mode when 'output' then '[]' else p.path end
        ) as marks
        from kl_internal.objects_with(p_state_id, p_secrets, p_ids) as o
        cross join lateral kl_internal.block_of(p_state_id, o.block) as b
        cross join lateral kl_internal.paths_to(
            case
                when b.mode = 'output' then o.document -> 'value'
                -- Its outputs are masked in any case.
                when b.type = 'terraform_remote_state'
                    then jsonb_build_object('config', o.document #> '{attributes,config}')
                else o.document -> 'attributes'
            end,
            o.forms
        ) as p (path)
    ),
    added as (
        insert into kl_internal.sensitive_marks (state_id, config_path, digest, marks)
        select p_state_id, f.config_path, kl_internal.text_digest(f.marks::text), f.marks
        from found as f
        order by 2, 3  -- two upstreams may add the same marks at once
        on conflict (state_id, config_path, digest) do nothing
        returning config_path
    )
    select
        (select array_agg(a.config_path) from added as a),
        exists (select from found as f where f.mode = 'output')
    into v_paths, v_has_output;
    if v_paths is not null then
        perform kl_internal.invalidate_paths(p_state_id, v_paths);
        perform kl_internal.share_marks(p_state_id, v_paths);
        perform kl_internal.follow_marks(p_state_id, v_paths);
    end if;
    if v_has_output then  -- the state passes a secret on to its own readers
        perform kl_internal.confirm_leaves(p_state_id, '{}');
    end if;
end;
$$;

-- The objects that may have one of the secrets, and the forms to search for. Others are not parsed.
create or replace function kl_internal.objects_with(
    p_state_id uuid,
    p_secrets  text[],
    p_ids      bigint[]
)
returns table (block uuid, document jsonb, forms text[])
language sql stable
as $$
    with secrets as materialized (
        select kl_internal.secret_forms(s.value) as forms, coalesce((
            -- Its longest part that JSON does not escape.
            select p.part
            from regexp_split_to_table(s.value, '[^ !#-%(-.0-;=?-\[\]-~]+') as p (part)
            order by length(p.part) desc
            limit 1
        ), '') as part
        from unnest(p_secrets) as s (value)
    )
    select o.block, coalesce(o.abbreviated, kl_internal.projected(o.body)), f.forms
    from unnest(p_ids) as i (id)
    cross join lateral kl_internal.object_of(p_state_id, i.id) as o
    cross join lateral (select o.body::text offset 0) as t (body)
    cross join lateral (
        select array_agg(f.form)
        from (select unnest(s.forms) from secrets as s where strpos(t.body, s.part) > 0) as f (form)
    ) as f (forms)
    where f.forms is not null
    offset 0;
$$;

-- The paths of the strings that contain one of the forms, as Terraform writes sensitive paths.
create or replace function kl_internal.paths_to(p_value jsonb, p_forms text[])
returns setof jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
begin
    return query
    with recursive fields (path, value) as (
        select '[]'::jsonb, p_value
        union all
        select f.path || e.steps, case
            when kl_internal.is_dynamic(e.value) then e.value -> 'value' else e.value
        end
        from fields as f
        cross join lateral (
            select
                jsonb_build_array(jsonb_build_object('type', 'get_attr', 'value', e.key)), e.value
            from jsonb_each(case jsonb_typeof(f.value) when 'object' then f.value end) as e
            union all
            select '[{}]', e.value
            from jsonb_array_elements(case jsonb_typeof(f.value) when 'array' then f.value end) as e
        ) as e (steps, value)
    )
    select f.path
    from fields as f
    where jsonb_typeof(f.value) = 'string' and exists (
        select from unnest(p_forms) as s (form) where strpos(f.value #>> '{}', s.form) > 0
    );
end;
$$;

-- Derive the marks that writes record from the history of an earlier release. Returns whether it
-- found objects with incomplete marks.
create or replace function kl_internal.review_stored_secrets()
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   record;
    v_flagged boolean := false;
    v_shared  bigint[];
begin
    for v_state in select s.id, s.version_no from kl_internal.states as s loop
        v_flagged := kl_internal.flag_unmarked(v_state.id, 1, v_state.version_no) or v_flagged;
        v_shared := array(
            select o.id
            from kl_internal.objects as o
            where o.state_id = v_state.id and kl_internal.is_shared(o.address)
        );
        perform kl_internal.find_upstreams(v_state.id, v_shared);
        perform kl_internal.learn_outputs(v_state.id, v_shared);
    end loop;
    return v_flagged;
end;
$$;

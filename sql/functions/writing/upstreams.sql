-- Which states a state reads (its upstreams), and which of their outputs it uses. Both only grow,
-- since old versions keep what an old configuration has read. A reader names its upstream by its
-- name, or by the location that it was imported from. Only a location has an empty part.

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
        where s.xact = pg_current_xact_id()
    ) as o
    cross join lateral kl_internal.projected(o.body) as d (document)
    where strpos(o.address, 'data.terraform_remote_state.') > 0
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
        perform kl_internal.mark_secrets(p_state_id);
    end if;
end;
$$;

-- Which state of this database reads which other one, deleted states included.
create or replace view kl_internal.readers as
select
    u.state_id as reader_id, s.id as upstream_id, s.environment_id, u.place || u.name as upstream,
    u.outputs
from kl_internal.upstreams as u
join kl_internal.states as s on s.name = u.name
join kl_internal.environments as e on e.id = s.environment_id
join kl_internal.workspaces as w on w.id = e.workspace_id
where u.place = w.public_id || '/' || e.public_id || '/' or (u.place = '' and e.is_default)
union all
select u.state_id, s.id, s.environment_id, u.name, u.outputs
from kl_internal.upstreams as u
join kl_internal.states as s on s.origin = u.name;

-- Add the outputs that a configuration uses. Arguments: as for kl.record_state_reads, with the
-- paths of its slice.
create or replace function kl_internal.record_used_outputs(
    p_state_id uuid,
    p_reads    jsonb,
    p_complete boolean,
    p_paths    kl_internal.paths
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.add_used_outputs(p_state_id, p_reads);
    if not p_complete then  -- kl records before its Terraform locks; of two runs, it may be either
        update kl_internal.apply_runs as a
        set has_reads = true
        where a.state_id = p_state_id and a.id = (
            select (array_agg(r.id))[1]
            from kl_internal.apply_runs as r
            where r.state_id = p_state_id and r.slice is not null and r.status = 'running'
                and r.lock_id is null and not r.has_reads
                and r.principal = (kl_internal.caller()).principal
            having count(*) = 1
        );
    elsif p_reads <> '[]' and not (kl_internal.current_version(p_state_id)).encrypted then
        insert into kl_internal.known_objects (state_id, id)
        select p_state_id, o.id
        from kl_internal.open_objects(p_state_id, p_paths) as o
        where o.deposed is null
        on conflict do nothing;
    end if;
end;
$$;

-- p_reads: as for kl.record_state_reads.
create or replace function kl_internal.add_used_outputs(p_state_id uuid, p_reads jsonb)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.lock_upstreams(p_state_id);
    update kl_internal.upstreams as u
    set outputs = array(select unnest(u.outputs) union select unnest(n.outputs))
    from (
        select u.place, u.name, array_remove(array_agg(o.name), null) as outputs
        from kl_internal.upstreams as u
        -- A block without known instances may read any of the upstreams.
        join jsonb_to_recordset(p_reads) as b (outputs text[], instances jsonb)
            on coalesce(b.instances, '{}') = '{}'
            or jsonb_path_query_array(b.instances, '$.*') ? (u.place || u.name)
        left join unnest(coalesce(b.outputs, '{*}')) as o (name) on true
        where u.state_id = p_state_id
        group by u.place, u.name
    ) as n
    where (u.state_id, u.place, u.name) = (p_state_id, n.place, n.name)
        and (u.outputs @> n.outputs) is not true;
    if found then
        perform kl_internal.mark_secrets(p_state_id);
    end if;
end;
$$;

-- The objects that a version opened are known if kl applied them after recording its reads, or if a
-- move, a refresh or a rollback made them from known ones. p_is_native: no client has sent them.
create or replace function kl_internal.record_known_objects(
    p_version   kl_internal.state_versions,
    p_opened    bigint[],
    p_is_native boolean
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if not exists (select from kl_internal.upstreams as u where u.state_id = p_version.state_id)
    then
        return;
    elsif p_is_native and p_version.source in ('move', 'refresh') then
        insert into kl_internal.known_objects (state_id, id)
        select p_version.state_id, unnest(array_agg(w.id) filter (where w.side > 0))
        from kl_internal.written_objects(p_version.state_id, p_version.version_no) as w
        group by case p_version.source when 'move' then w.body::text else w.path end
        having kl_internal.are_known(p_version.state_id, array_agg(w.id) filter (where w.side < 0));
    elsif p_is_native and p_version.source = 'rollback' then
        insert into kl_internal.known_objects (state_id, id)
        select p_version.state_id, n.id
        from unnest(p_opened) as i (id)
        cross join lateral kl_internal.object_of(p_version.state_id, i.id) as n
        where (n.path, n.digest) in (
            select o.path, o.digest
            from kl_internal.known_objects as k
            cross join lateral kl_internal.object_of(k.state_id, k.id) as o
            where k.state_id = p_version.state_id
        );
    elsif (kl_internal.writing_run(p_version)).has_reads then
        insert into kl_internal.known_objects (state_id, id)
        select p_version.state_id, unnest(p_opened);
    end if;
end;
$$;

-- The run of kl apply that wrote a version, or null. Without a lock or a slice of its own, the
-- write may be another Terraform's.
create or replace function kl_internal.writing_run(p_version kl_internal.state_versions)
returns kl_internal.apply_runs
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select a.*
    from kl_internal.apply_runs as a
    where a.state_id = p_version.state_id and a.slice is not null and a.id::text = p_version.run_id
        and (a.lane = 'native-slice' or a.who is not null);
$$;

-- A client other than kl apply may use any output in any object that it can write, even in one
-- whose value has not changed. Returns the objects that are no longer known, or null.
create or replace function kl_internal.forget_known_objects(
    p_version kl_internal.state_versions,
    p_scopes  kl_internal.paths
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
as $$
declare
    v_ids bigint[];
begin
    if not exists (select from kl_internal.known_objects as k where k.state_id = p_version.state_id)
        or (  -- kl has read the configuration, or has made the plan
            select a.has_reads or a.resources_planned is not null
            from kl_internal.writing_run(p_version) as a
        )
    then
        return null;
    end if;
    with forgotten as (
        delete from kl_internal.known_objects as k
        where k.state_id = p_version.state_id and k.id = any (array(
            select o.id from kl_internal.open_objects(p_version.state_id, p_scopes) as o
        ))
        returning k.id
    )
    select array_agg(f.id) into v_ids from forgotten as f;
    return v_ids;
end;
$$;

create or replace function kl_internal.are_known(p_state_id uuid, p_ids bigint[])
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
as $$
    select bool_and(exists (
        select from kl_internal.known_objects as k where k.state_id = p_state_id and k.id = i.id
        offset 0
    ))
    from unnest(p_ids) as i (id);
$$;

-- A write searches its objects for all secrets, and a new secret is searched for in all objects.
-- This lock and lock_readers make one of the two wait, so that it sees the other.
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
    order by u.name ~ '(^|/)/';  -- names before locations, as in lock_readers
end;
$$;

-- Lock and return the readers of these states. Writes that pass secrets on in opposite orders can
-- deadlock; the server then repeats one.
create or replace function kl_internal.lock_readers(p_state_ids uuid[])
returns uuid[]
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select pg_advisory_xact_lock(kl_internal.secrets_key(n.environment, n.name))
    from kl_internal.states as s
    join kl_internal.environments as e on e.id = s.environment_id
    cross join lateral (values (e.public_id, s.name), ('', s.origin)) as n (environment, name)
    where s.id = any (p_state_ids) and n.name is not null
    order by s.id, n.environment desc;
    -- Two upstreams of one reader take turns: one may store a secret, the other a string with it.
    select coalesce(array_agg(distinct l.state_id), '{}')
    from (
        select u.state_id
        from kl_internal.upstreams as u
        where u.state_id = any (array(
            select r.reader_id from kl_internal.readers as r where r.upstream_id = any (p_state_ids)
        ))
        order by u.state_id, u.place, u.name
        for update
    ) as l;
$$;

-- States share 1,024 locks, so that a transaction over all states cannot fill the lock table.
-- With the name alone, all readers that are named like their upstream would deadlock.
create or replace function kl_internal.secrets_key(p_environment text, p_name text)
returns bigint
language sql immutable
as $$
    select hashtextextended('kl_internal.output_secrets', hashtext(p_environment || p_name) & 1023);
$$;

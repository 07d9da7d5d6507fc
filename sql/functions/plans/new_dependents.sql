create or replace function kl.new_dependents(p_state text, p_slice text)
returns table (address text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read')).id;
begin
    return query
    select distinct d.address
    from kl_internal.dependents_since_plan(v_state_id, p_slice) as d
    order by d.address;
end;
$$;

comment on function kl.new_dependents(text, text) is
'List the objects that began to depend on a block after a plan decided to replace or destroy it.

If there are any, the plan over this slice is stale. See kl.record_destroyed.
Raises: KL001, KL101, KL102, KL201, KL206.';

create or replace function kl.record_destroyed(p_state text, p_slice text, p_blocks text[])
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(p_state, true, 'state:read');
    v_slice kl_internal.slices%rowtype := kl_internal.require_slice(v_state.id, p_slice);
begin
    -- Otherwise a reader could remove the protection from a colleague's plan.
    if v_slice.permanent or p_blocks is null or v_slice.destroys <> p_blocks then
        raise exception using
            errcode = 'KL001', detail = json_build_object('slice', p_slice),
            message = 'destroyed blocks can be recorded only once, and only for a plan''s slice';
    end if;
    update kl_internal.slices as s
    set destroys = p_blocks
    where s.state_id = v_state.id and s.name = p_slice;
end;
$$;

comment on function kl.record_destroyed(text, text, text[]) is
'Record which blocks the plan over a slice replaces or destroys.

If one of them has a new dependent when the apply locks the slice, the slice''s serial rises, and
Terraform refuses the plan as stale.
Locks: state row. Raises: KL001, KL101, KL102, KL205, KL206.';

create or replace function kl_internal.dependents_since_plan(p_state_id uuid, p_slice text)
returns table (address text, version_no bigint)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select distinct o.address, o.opened_no
    from kl_internal.slices as s
    join kl_internal.objects as o
        on o.state_id = s.state_id and o.opened_no > s.base_no and o.closed_no is null
    join kl_internal.dependency_sets as d on d.state_id = o.state_id and d.digest = o.dependencies
    cross join lateral unnest(d.config_paths) as t (path)
    where s.state_id = p_state_id and s.name = p_slice and s.destroys is not null
        and t.path in (select kl_internal.address_path(b.name) from unnest(s.destroys) as b (name))
        and not exists (
            select
            from kl_internal.objects as e
            join kl_internal.dependency_sets as k
                on k.state_id = e.state_id and k.digest = e.dependencies
            where e.state_id = o.state_id and e.path = o.path and e.opened_no <= s.base_no
                and e.closed_no > s.base_no and t.path = any (k.config_paths)
        )
        and not kl_internal.reads_other_instances(s.state_id, o.opened_no, t.path, s.writes);
$$;

-- Whether the run that wrote a version has read a block only in single module instances, none of
-- which has any of p_writes. The objects of a new module key need none of another key.
create or replace function kl_internal.reads_other_instances(
    p_state_id    uuid,
    p_version_no  bigint,
    p_config_path text,
    p_writes      text[]
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_reads constant text[] := array(
        select dependency.address
        from kl_internal.state_versions as version
        cross join lateral kl_internal.run_of(p_state_id, kl_internal.uuid_or_null(version.run_id))
            as run
        cross join lateral unnest(run.module_reads) as dependency (address)
        where version.state_id = p_state_id and version.version_no = p_version_no
            and kl_internal.config_path(dependency.address) = p_config_path
    );
begin
    return v_reads <> '{}' and not
        kl_internal.paths_below(v_reads) && kl_internal.instance_paths(p_state_id, p_writes);
end;
$$;

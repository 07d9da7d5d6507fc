create or replace function kl.state_heads(
    p_states  text[],
    p_slices  text[] default '{}',
    p_outputs boolean default false
)
returns table (name text, version_no bigint, digest text, outputs json, is_tofu boolean)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_wanted record;
    v_place  record;
    v_state  record;
    v_paths  kl_internal.slice_paths;
begin
    for v_wanted in
        select w.state, coalesce(w.slice, '') as slice
        from unnest(p_states, p_slices) with ordinality as w (state, slice, no)
        order by w.no
    loop
        v_place := kl_internal.find_place(
            v_wanted.state, case when p_outputs then 'outputs:read' else 'state:read' end,
            v_wanted.slice
        );
        select e.is_default, s.id, s.version_no, v.encrypted into v_state
        from kl_internal.environments as e
        left join kl_internal.states as s
            on s.environment_id = e.id and s.name = v_place.name and s.deleted_at is null
        left join kl_internal.state_versions as v
            on v.state_id = s.id and v.version_no = s.version_no
        where e.id = v_place.environment_id;
        v_paths := kl_internal.find_slice(v_state.id, v_wanted.slice);
        name := case when v_state.is_default then v_place.name else v_wanted.state end;
        version_no := coalesce(v_state.version_no, 0);
        digest := null;
        outputs := null;
        is_tofu := false;
        if v_state.encrypted is false and p_outputs then
            select coalesce(json_object_agg(o.name, kl_internal.text_digest(o.body::text)), '{}')
            into outputs
            from kl_internal.visible_outputs(
                v_state.id, v_state.version_no, v_wanted.slice,
                v_paths.writes + v_paths.reads + v_paths.seen
            ) as o
            having v_wanted.slice <> ''
                or not exists (select from kl_internal.disputed_outputs(v_state.id));
        elsif v_state.encrypted is false then
            digest := kl_internal.head_digest(v_state.id, version_no, v_wanted.slice, v_paths);
            is_tofu := kl_internal.has_tofu_providers(v_state.id, v_paths.writes);
        end if;
        return next;
    end loop;
end;
$$;

comment on function kl.state_heads(text[], text[], boolean) is
'Show the version and digest of several states for kl plan -recursive: one row for each, in the
given order.

All states must be in one environment. p_slices: a slice for each state, or "" for the whole state.
name: as in kl list.
version_no: 0 if there is no state yet. digest: changes whenever a plan would see different
contents. p_outputs: return a digest of each output instead, for which outputs:read is enough.
digest and outputs are null for a state that is encrypted or does not exist. digest is also null
while the state or slice has an object that a refresh has reported as deleted in the cloud.
outputs is also null for a whole state whose slices have different values for an output.
is_tofu: an object has a provider from OpenTofu''s registry. It is false with p_outputs.
Raises: KL001, KL002, KL101, KL102, KL205, KL206, KL310.
Tags: private.';

-- Whether a current object in p_paths has a provider from OpenTofu's registry.
create or replace function kl_internal.has_tofu_providers(
    p_state_id uuid,
    p_paths    kl_internal.paths
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.blocks as block
        cross join lateral (
            select object.provider
            from kl_internal.objects as object
            where object.state_id = p_state_id and object.block = block.digest
                and (object.closed_no is null) is true and p_paths @> object.path
            limit 1
        ) as object
        where block.state_id = p_state_id and block.mode = 'managed'
            -- The first test spares the lookup of objects for the blocks of Terraform's registry.
            and (strpos(block.provider, '"registry.opentofu.org/') > 0) is not false
            and strpos(coalesce(object.provider, block.provider), '"registry.opentofu.org/') > 0
    );
$$;

-- A digest of the contents that a plan of a state or slice would see. Writes to other slices do not
-- change a slice's digest. The result is null while the state still has an object that a refresh
-- found deleted in the cloud. That finding creates no version, so the digest would stay the same
-- although a plan would differ.
create or replace function kl_internal.head_digest(
    p_state_id   uuid,
    p_version_no bigint,
    p_slice      text,
    p_paths      kl_internal.slice_paths
)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if exists (
        select
        from kl_internal.drift as d
        join kl_internal.objects as o
            on o.state_id = d.state_id and o.path = d.path and o.closed_no is null
        where d.watched_state = p_state_id and d.kind = 'deleted'
            and p_paths.writes @> d.path
    ) then
        return null;
    elsif p_slice = '' then
        return p_state_id || '/' || p_version_no;
    end if;
    return (
        select p_state_id || '/' || encode(sha256(convert_to(
            concat(p_paths, string_agg(concat(o.path, o.block, o.digest), '' order by o.path), (
                -- Include the outputs that the slice stores in its own row, because their names
                -- belong to another permanent slice.
                select concat(s.clashing, s.clashing_bodies)
                from kl_internal.slices as s
                where s.state_id = p_state_id and s.name = p_slice
            )),
            'UTF8'
        )), 'hex')
        from kl_internal.open_objects(
            p_state_id, p_paths.writes + p_paths.reads + p_paths.seen
        ) as o
    );
end;
$$;

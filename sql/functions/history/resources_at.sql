create or replace function kl.resources_at(p_state text, p_version text default 'current')
returns table (
    address            text,
    deposed_key        text,
    module             text,
    mode               text,
    type               text,
    name               text,
    index_key          jsonb,
    provider           text,
    tainted            boolean,
    attributes         jsonb,
    create_version_no  bigint,
    path               text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
    v_no    bigint := kl_internal.queried_clear_version(v_state, p_version);
begin
    return query
    select
        c.address, c.deposed, c.module, c.mode, c.type, c.name,
        kl_internal.projected(c.index_key::json), c.provider, c.document @> '{"status": "tainted"}',
        (
            select shown.attributes
            from kl_internal.shown_objects as shown
            where shown.state_id = c.state_id and shown.id = c.id
        ),
        c.opened_no, c.path
    from kl_internal.contents as c
    where c.state_id = v_state.id and c.mode <> 'output'
        and c.opened_no <= v_no and (c.closed_no is null or c.closed_no > v_no);
end;
$$;

comment on function kl.resources_at(text, text) is
'List the resources of a state as they were at a version, with secrets masked.

Order by path to get the order of the state document. create_version_no: the version that wrote this
content of the object. p_version: as for kl.version_no. A state is empty before its first version.
If the version is pruned, or p_version is a time at which the state is unknown or encrypted, the
function returns no rows and raises a warning with SQLSTATE 01KL1.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL202, KL206.
Tags: analysts, report.';

create or replace function kl.resource_at(
    p_state   text,
    p_address text,
    p_version text default 'current'
)
returns table (
    address            text,
    deposed_key        text,
    type               text,
    provider           text,
    tainted            boolean,
    create_version_no  bigint,
    create_serial      numeric,
    created_at         timestamptz,
    create_actor       text,
    attributes         jsonb,
    path               text,
    create_author      text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    select
        c.address, c.deposed, c.type, c.provider, c.document @> '{"status": "tainted"}',
        c.opened_no, c.serial, c.created_at, c.actor, c.attributes, c.path,
        kl_internal.author_name(opening.imported, opening.identity, opening.actor)
    from kl_internal.queried_objects(p_state, p_address, p_version) as o
    cross join lateral kl_internal.content_of(o.state_id, o.id) as c
    left join lateral kl_internal.version_of(o.state_id, c.opened_no) as opening on true
    order by c.path collate "C";
end;
$$;

comment on function kl.resource_at(text, text, text) is
'Show one resource as it was at a version of its state, with secrets masked.

Without an instance key, p_address means all instances. There is no row if the resource did not
exist at that version. p_version: as for kl.resources_at. create_author: as in kl.activity.
Raises: KL001, KL002 (encrypted by the client), KL101, KL102, KL201, KL202, KL203, KL206.
Tags: analysts, report.';

-- The objects at or below an address in a version. The arguments and the errors are those of
-- kl.resource_at.
create or replace function kl_internal.queried_objects(p_state text, p_address text, p_version text)
returns table (state_id uuid, id bigint, address text, deposed text, path text)
language plpgsql stable rows 5
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
    v_no    bigint := kl_internal.queried_clear_version(v_state, p_version);
    v_paths kl_internal.paths := kl_internal.paths(
        kl_internal.range_below(kl_internal.find_path(v_state, p_address))
    );
begin
    return query
    select object.state_id, object.id, object.address, object.deposed, object.path
    from kl_internal.objects_at(v_state.id, v_no, v_paths) as object
    where v_no is not null;
end;
$$;

-- Record the marks (sensitive attribute paths) of a write, which kl_internal.masked_attributes
-- applies. Terraform's marks are never removed. Neither is an object's flag unmarked, which says
-- that its marks may be incomplete. upstream_secrets.sql adds further marks, and likely_secrets.sql
-- flags further objects.

-- Store the marks that this transaction has put into the staging table staged_lists. If a mark is
-- new, invalidate the cached objects of its block, and propagate it with follow_marks.
create or replace function kl_internal.keep_marks(p_state_id uuid)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_paths text[];
begin
    with added as (
        insert into kl_internal.sensitive_marks (state_id, config_path, digest, marks)
        select
            p_state_id, kl_internal.address_path(l.config_address), l.digest,
            kl_internal.whole_jsonb(l.list)
        from kl_internal.staged_lists as l
        where l.xact = pg_current_xact_id() and l.config_address is not null
            and json_typeof(l.list) = 'array'
        on conflict (state_id, config_path, digest) do nothing
        returning config_path
    )
    select array_agg(a.config_path) into v_paths from added as a;
    if v_paths is not null then
        perform kl_internal.invalidate_paths(p_state_id, v_paths);
        perform kl_internal.follow_marks(p_state_id, v_paths);
    end if;
end;
$$;

-- Propagate the new marks of the blocks at p_paths (encoded block addresses): copy the marks to the
-- addresses that the blocks' objects had before or after a rename, then mark any newly sensitive
-- values in the states that read this one (upstream_secrets.sql).
create or replace function kl_internal.follow_marks(p_state_id uuid, p_paths text[])
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.mark_secrets(p_state_id, kl_internal.objects_to_learn(
        p_state_id, kl_internal.share_marks(p_state_id, p_paths)
    ));
$$;

-- The marks of resources, by type. Data sources of the same type inherit them, because Terraform
-- does not mark the attribute in a data source that looks up such a resource.
create or replace view kl_internal.resource_marks as
select distinct mark.state_id, split_part(mark.config_path, E'\x02', -2) as type, mark.marks
from kl_internal.sensitive_marks as mark
where not kl_internal.is_data_path(mark.config_path);

-- Whether a configuration path (a block's address, encoded with \x02 as the separator) belongs to a
-- data source. Inlined.
create or replace function kl_internal.is_data_path(p_config_path text)
returns boolean
language sql immutable parallel safe
as $$
    select p_config_path ~ '^(module\x02[^\x02]+\x02)*data\x02';
$$;

-- p_paths, plus the paths of the data sources that inherit their marks (see resource_marks).
create or replace function kl_internal.with_data_sources(p_state_id uuid, p_paths text[])
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_paths || array(
        select block.config_path
        from (select distinct split_part(unnest(p_paths), E'\x02', -2)) as marked (type)
        cross join lateral (
            select block.config_path
            from kl_internal.blocks as block
            where block.type = marked.type and block.state_id = p_state_id and block.mode = 'data'
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as block
    );
$$;

-- The digest of a mark that Kilolock adds itself, rather than reading it from a state document.
-- p_upstream and p_output name the state and output whose secret caused the mark, or are null.
-- Inlined.
create or replace function kl_internal.mark_digest(p_marks jsonb, p_upstream text, p_output text)
returns uuid
language sql immutable
as $$
    select kl_internal.text_digest(p_marks::text || coalesce(p_upstream || E'\n' || p_output, ''));
$$;

-- Copy the marks of the blocks at p_paths to every other address that their objects have had, in
-- this state or another. Also copy them to this state's namesakes: the deleted states that had the
-- same name or were imported from the same location. Returns p_paths, and the other paths of this
-- state that got a mark.
create or replace function kl_internal.share_marks(p_state_id uuid, p_paths text[])
returns text[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
as $$
declare
    v_own_paths      text[];
    v_other_states   uuid[];
    v_crosses_states boolean := (
        select bool_or(r.other_state_id <> p_state_id)
        from kl_internal.renames as r
        where r.state_id = p_state_id
    );
    v_namesakes      constant uuid[] := array(
        select namesake.deleted_id
        from kl_internal.deleted_namesakes as namesake
        where namesake.state_id = p_state_id
    );
begin
    -- v_crosses_states is null if the state has no renames. If it has no namesakes either, there is
    -- nowhere to copy marks to.
    if v_crosses_states is null and v_namesakes = '{}' then
        return p_paths;
    elsif v_crosses_states or v_namesakes <> '{}' then
        -- Serialize the transactions that copy marks between states. We do not hold the other
        -- states' row locks, so a mark could otherwise miss a concurrent rename there. This lock
        -- mode blocks neither reads nor inserts.
        lock table kl_internal.renames in share update exclusive mode;
    end if;
    with recursive shared (state_id, config_path, marks, upstream, output) as (
        select m.state_id, m.config_path, m.marks, m.upstream, m.output
        from kl_internal.sensitive_marks as m
        where m.state_id = p_state_id and m.config_path = any (p_paths)
        union
        select r.other_state_id, r.other_path, s.marks, s.upstream, s.output
        from shared as s
        cross join lateral (
            select r.other_state_id, r.other_path
            from kl_internal.renames as r
            where r.state_id = s.state_id and r.config_path = s.config_path
                and exists (select from kl_internal.states as t where t.id = r.other_state_id)
            union all
            select unnest(v_namesakes), s.config_path where s.state_id = p_state_id
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as r
    ),
    added as (
        insert into kl_internal.sensitive_marks (
            state_id, config_path, marks, upstream, output, digest
        )
        select s.*, kl_internal.mark_digest(s.marks, s.upstream, s.output)
        from shared as s
        where not exists (
            select
            from kl_internal.sensitive_marks as m
            where m.state_id = s.state_id and m.config_path = s.config_path and m.marks = s.marks
                and (m.upstream, m.output) is not distinct from (s.upstream, s.output)
            offset 0
        )
        returning state_id, config_path
    )
    select
        array_agg(a.config_path) filter (where a.state_id = p_state_id),
        array_agg(a.state_id) filter (where a.state_id <> p_state_id)
    into v_own_paths, v_other_states
    from added as a;
    perform kl_internal.invalidate_paths(p_state_id, v_own_paths);
    perform kl_internal.invalidate_states(v_other_states);
    return p_paths || v_own_paths;
end;
$$;

-- Record that p_paths[i] and p_other_paths[i] are two addresses of the same objects, so that they
-- share their current and future marks.
create or replace function kl_internal.record_renames(
    p_state_id       uuid,
    p_paths          text[],
    p_other_state_id uuid,
    p_other_paths    text[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    insert into kl_internal.renames (
        state_id, config_path, other_state_id, other_path, other_digest
    )
    select distinct r.*, kl_internal.text_digest(r.other_path)
    from unnest(p_paths, p_other_paths) as p (path, other_path)
    cross join lateral (
        values
            (p_state_id, p.path, p_other_state_id, p.other_path),
            (p_other_state_id, p.other_path, p_state_id, p.path)
    ) as r (state_id, config_path, other_state_id, other_path)
    where (p_state_id, p.path) <> (p_other_state_id, p.other_path)
    on conflict do nothing;
    if found then
        perform kl_internal.follow_marks(p_state_id, p_paths);
        perform kl_internal.follow_marks(p_other_state_id, p_other_paths);
    end if;
    -- If the objects move to another state, give that state this state's upstreams too. The objects
    -- may hold upstream secrets that are not marked yet.
    if p_other_state_id <> p_state_id then
        perform kl_internal.record_upstreams(p_other_state_id, array(
            select u.place || u.name from kl_internal.upstreams as u where u.state_id = p_state_id
        ));
    end if;
end;
$$;

-- Carry marks and the flag unmarked over to renamed or rewritten objects. A client does not report
-- renames or copies, so compare the rows that its version closed (removed) and opened (added).
create or replace function kl_internal.carry_masks(p_version kl_internal.state_versions)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_renamed  text[];
    v_unmarked text[];
begin
    -- First find the resource types that may have a renamed object, or that had an object with
    -- incomplete marks. Only objects of these types are parsed below. Most writes change objects in
    -- place, and need no parsing.
    select
        array_agg(t.type) filter (where t.renamed), array_agg(t.type) filter (where t.unmarked)
    into v_renamed, v_unmarked
    from (
        select
            p.type, bool_or(p.unmarked) as unmarked,
            bool_or(p.closed <> p.opened) and min(p.config_path) < max(p.config_path) as renamed
        from (
            select
                o.type, o.config_path, bool_or(o.side < 0) as closed, bool_or(o.side > 0) as opened,
                bool_or(o.unmarked) as unmarked
            from kl_internal.written_objects(p_version.state_id, p_version.version_no) as o
            group by o.type, o.config_path, o.path
        ) as p
        group by p.type
        having bool_or(p.closed) and bool_or(p.opened)
    ) as t;
    if v_renamed is not null then
        perform kl_internal.find_renames(p_version.state_id, p_version.version_no, v_renamed);
    end if;
    if v_unmarked is not null and not kl_internal.omits_marks(p_version.terraform_version) then
        -- Set the flag unmarked on a new object if a removed object with incomplete marks had the
        -- same attributes and marks. The newer Terraform version proves nothing here, because
        -- terraform state mv and taint rewrite an object without adding the marks of its schema.
        update kl_internal.objects as o
        set unmarked = true
        where o.state_id = p_version.state_id and o.id = any (array(
            select unnest(array_agg(w.id) filter (where w.side > 0))
            from kl_internal.written_objects(p_version.state_id, p_version.version_no) as w
            cross join lateral kl_internal.projected(w.body) as d (document)
            where w.type = any (v_unmarked) and w.mode <> 'output'
            group by w.type, kl_internal.text_digest(concat(
                d.document -> 'attributes', coalesce(d.document -> 'sensitive_attributes', '[]')
            ))
            having bool_or(w.unmarked)
        ));
    end if;
end;
$$;

-- Record a version's renames of objects of the resource types p_types. An object counts as renamed
-- if the value of its attribute "id" disappeared at one address and appeared at another. An object
-- without an id is identified by its whole value.
create or replace function kl_internal.find_renames(
    p_state_id   uuid,
    p_version_no bigint,
    p_types      text[]
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with moved as (
        select
            o.mode, o.type, o.config_path, sum(o.side) as side,
            kl_internal.text_digest(coalesce(
                nullif(d.document #>> '{attributes,id}', ''), d.document ->> 'attributes',
                d.document ->> 'value'
            )) as identity
        from kl_internal.written_objects(p_state_id, p_version_no) as o
        cross join lateral kl_internal.projected(o.body) as d (document)
        where o.type = any (p_types)
        group by o.mode, o.type, o.config_path, o.path, identity
        having sum(o.side) <> 0
    )
    select kl_internal.record_renames(p_state_id, array_agg(r.one), p_state_id, array_agg(r.other))
    from (
        select distinct min(m.config_path), unnest(array_agg(m.config_path))
        from moved as m
        where m.identity is not null
        group by m.mode, m.type, m.identity
        having min(m.side) < max(m.side)
    ) as r (one, other);
$$;

-- The object rows that a version removed (side -1) and added (side 1). A changed object has one of
-- each. unmarked is true only for a removed row whose marks may be incomplete. Inlined.
create or replace function kl_internal.written_objects(p_state_id uuid, p_version_no bigint)
returns table (
    side integer, id bigint, path text, body json, unmarked boolean, mode text, type text,
    config_path text
)
language sql stable
as $$
    select s.side, s.id, c.path, o.body, s.side < 0 and u.unmarked, b.mode, b.type, b.config_path
    from kl_internal.changed_objects(p_state_id, p_version_no - 1, p_version_no) as c
    cross join lateral (values (-1, c.old_id), (1, c.new_id)) as s (side, id)
    cross join lateral (
        select o.*
        from kl_internal.objects as o
        where o.state_id = p_state_id and o.id = s.id
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as o
    cross join lateral kl_internal.unmarked(o.state_id, o.opened_no, o.unmarked) as u
    cross join lateral kl_internal.block_of(p_state_id, o.block) as b;
$$;

-- Whether a copy of an object needs the flag unmarked: the original has the flag, or Terraform
-- before 1.8 saved it. The arguments are the original's columns. Inlined.
create or replace function kl_internal.unmarked(
    p_state_id  uuid,
    p_opened_no bigint,
    p_unmarked  boolean
)
returns table (unmarked boolean)
language sql stable rows 1
as $$
    select p_unmarked or kl_internal.omits_marks((
        select v.terraform_version
        from kl_internal.state_versions as v
        where v.state_id = p_state_id and v.version_no = p_opened_no
    ));
$$;

-- Whether a Terraform version is older than 1.8, unrecognized or null. Releases before 1.8 do not
-- record the sensitive marks of the provider's schema in the state. Inlined.
create or replace function kl_internal.omits_marks(p_terraform_version text)
returns boolean
language sql immutable parallel safe
as $$
    select coalesce(p_terraform_version, '')
        operator(pg_catalog.!~) '^v?(1\.([89]|[1-9]\d+)|[2-9]|[1-9]\d+)(\.|$)';
$$;

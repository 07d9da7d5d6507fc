create or replace function kl.diff_versions(
    p_state text,
    p_from  text default 'previous',
    p_to    text default 'current'
)
returns table (
    change           text,
    address          text,
    deposed_key      text,
    type             text,
    changed_parts    text[],
    changes          jsonb,
    other_changes    jsonb,
    path             text,
    previous_address text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
begin
    return query
    select d.*
    from kl_internal.find_two_versions(v_state, p_from, p_to) as v
    cross join lateral kl_internal.compare_versions(v_state.id, v.from_no, v.to_no, v.others) as d;
end;
$$;

comment on function kl.diff_versions(text, text, text) is
'Compare two versions: one row for each object that was added, removed, changed or moved.

p_from: "previous" shows the last change up to p_to: all versions of its run, and no others.
"@run" shows the same for the run that saved p_to, even if it changed nothing. "v0" is the empty
state before the first version. p_from may be later than p_to. All other values of p_from and p_to
are resolved as by kl.version_no. Outputs are objects, too (output.NAME). changes: the attributes
that differ, [{"path", "old", "new"}], with secrets masked. other_changes: the same for other
fields, such as status and provider; old and new are missing if they may hold a secret.
changed_parts: all fields that differ. An object that has moved within the state is one row, with
previous_address and its differences. Equal elements of a list are matched, wherever they are. A
single row whose change is "encrypted" means that the client encrypted one of the versions. A state
is empty before its first version. If the contents of a version are pruned or unknown, there are no
rows and a warning, as in kl.resources_at.
Raises: KL001, KL101, KL102, KL201, KL202, KL206.
Tags: analysts, report.';

-- Resolve p_from and p_to to version numbers. If p_from is "previous" or "@run", the diff shows one
-- run, and "others" has the versions that other runs saved in between, which the diff leaves out.
-- There is no row if the contents of a version to compare are unknown (queried_version.sql).
-- Raises: KL202.
create or replace function kl_internal.find_two_versions(
    p_state kl_internal.states,
    p_from  text,
    p_to    text
)
returns table (from_no bigint, to_no bigint, others int8multirange)
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
as $$
declare
    v_saves int8multirange;
begin
    to_no := kl_internal.queried_version(p_state, p_to);
    others := '{}';
    if to_no is null then
        return;
    elsif p_from in ('previous', '@run') then
        v_saves := kl_internal.saves_of_run(p_state.id, case p_from
            when '@run' then to_no
            else kl_internal.last_change(p_state.id, to_no)
        end);
        from_no := coalesce(lower(v_saves) - 1, 0);
        others := int8multirange(range_merge(v_saves)) - v_saves;
        if exists (
            select
            from kl_internal.own_spans(from_no, to_no, others) as span
            cross join unnest(array[span.from_no, span.to_no]) as compared (no)
            where not kl_internal.knows_version(p_state, compared.no)
        ) then
            return;
        end if;
    elsif p_from <> 'v0' then
        from_no := kl_internal.queried_version(p_state, p_from);
    else
        from_no := 0;
    end if;
    if from_no is not null then
        return next;
    end if;
end;
$$;

-- Return the rows of kl.diff_versions for two version numbers. The changes that the versions in
-- p_others made are left out.
create or replace function kl_internal.compare_versions(
    p_state_id uuid,
    p_from_no  bigint,
    p_to_no    bigint,
    p_others   int8multirange default '{}'
)
returns table (
    change           text,
    address          text,
    deposed_key      text,
    type             text,
    changed_parts    text[],
    changes          jsonb,
    other_changes    jsonb,
    path             text,
    previous_address text
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
as $$
begin
    if not kl_internal.can_compare(p_state_id, p_from_no, p_to_no, p_others) then
        change := 'encrypted';
        return next;
        return;
    end if;
    return query
    select
        case
            when c.previous_address is not null then 'moved'
            when c.old_id is null then 'added'
            when c.new_id is null then 'removed'
            else 'changed'
        end,
        c.address, c.deposed, b.type, difference.*, c.path, c.previous_address
    from kl_internal.followed_changes(p_state_id, p_from_no, p_to_no, p_others) as c
    cross join lateral kl_internal.block_of(p_state_id, c.block) as b
    left join lateral kl_internal.compare_contents(p_state_id, c.old_id, c.new_id) as difference
        on true
    where difference.changed_parts is distinct from '{}' or c.previous_address is not null
    order by kl_internal.natural_key(c.path) collate "C", c.path collate "C", c.new_id nulls first;
end;
$$;

-- Compare two revisions of an object, given as IDs in kl_internal.objects. Returns one row, with
-- columns as in kl.diff_versions, or no row if either ID is null. Inlined.
create or replace function kl_internal.compare_contents(
    p_state_id uuid,
    p_old_id   bigint,
    p_new_id   bigint
)
returns table (changed_parts text[], changes jsonb, other_changes jsonb)
language sql stable rows 1
as $$
    select
        changed.parts,
        case when 'attributes' = any (changed.parts) then
            kl_internal.attribute_changes_of(p_state_id, p_old_id, p_new_id)
        end,
        (
            select jsonb_agg(jsonb_strip_nulls(jsonb_build_object(
                'path', part.name,
                'old', kl_internal.shown_part(
                    part.name, earlier.document, earlier.provider, p_state_id, earlier.dependencies
                ),
                'new', kl_internal.shown_part(
                    part.name, later.document, later.provider, p_state_id, later.dependencies
                )
            )))
            from unnest(changed.parts) as part (name)
            where part.name <> 'attributes'
        )
    from kl_internal.revision_of(p_state_id, p_old_id) as earlier
    cross join kl_internal.revision_of(p_state_id, p_new_id) as later
    cross join lateral (
        select kl_internal.changed_parts(
            earlier.document, earlier.provider, earlier.dependencies,
            later.document, later.provider, later.dependencies
        )
        offset 0
    ) as changed (parts)
    where p_old_id is not null and p_new_id is not null
    offset 0;
$$;

-- The parts of a revision that compare_contents reads. The document is not masked. Inlined.
create or replace function kl_internal.revision_of(p_state_id uuid, p_id bigint)
returns table (document jsonb, provider text, dependencies uuid)
language sql stable rows 1
as $$
    select
        coalesce(object.abbreviated, kl_internal.projected(object.body)),
        coalesce(object.provider, block.provider), object.dependencies
    from kl_internal.object_of(p_state_id, p_id) as object
    cross join lateral kl_internal.block_of(p_state_id, object.block) as block
    offset 0;  -- parses the document once
$$;

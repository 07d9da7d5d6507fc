create or replace function kl.search_resources(p_text text default '', p_state text default null)
returns table (
    state_id    uuid,
    address     text,
    module      text,
    type        text,
    version_no  bigint,
    changed_at  timestamptz,
    actor       text,
    path        text,
    author      text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan  -- drops the branches and columns that are not needed
as $$
declare
    v_state_id uuid := case when p_state is not null then kl.state_id(p_state) end;
    v_words    text[] := regexp_split_to_array(trim(p_text), '\s+');
    -- Search IDs and ARNs, too, if the text looks like one: one word with a digit, ":", "/" or "-".
    v_is_id    boolean := cardinality(v_words) = 1 and v_words[1] ~ '[0-9:/-]';
    v_id       text := lower(v_words[1] collate "C");
    -- One LIKE pattern for each word. The search runs on paths, which are addresses with control
    -- characters in place of "[" and ".", so encode each word in the same way.
    v_patterns text[] := kl.like_patterns((
        select string_agg(lower(kl_internal.address_path(w.word)), ' ')
        from unnest(v_words) as w (word)
    ));
begin
    return query
    select
        r.state_id, r.address, r.module, r.type, r.version_no, r.changed_at, r.actor, r.path,
        r.author
    from kl_internal.searched_resources(v_state_id) as r
    where lower(r.path) like all (v_patterns)
        or v_is_id and (
            strpos(lower(r.resource_id collate "C"), v_id) > 0
            or strpos(lower(r.arn collate "C"), v_id) > 0
        );
end;
$$;

comment on function kl.search_resources(text, text) is
'Search for resources by words in their addresses, or by a part of their ID or ARN.

p_text: all words must be in the address. One word with a digit or one of ":/-" is also looked up in
IDs and ARNs, unless they are masked. Case is ignored. An empty string finds everything. p_state:
only this state. actor, changed_at: who changed the resource last, and when. author: that actor as
in kl.activity.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts, report.';

create or replace function kl.locate_resources(
    p_text    text,
    p_state   text default null,
    p_partial boolean default false
)
returns table (
    state       text,
    state_id    uuid,
    address     text,
    module      text,
    type        text,
    version_no  bigint,
    changed_at  timestamptz,
    actor       text,
    path        text,
    exact       boolean,
    author      text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan
as $$
declare
    v_state_id uuid := case when p_state is not null then kl.state_id(p_state) end;
    v_text     text := btrim(p_text, E' \t\r\n' || chr(160));
    -- Strip what surrounds an ID in HCL, JSON, Markdown or Terraform's progress lines.
    v_bare     text := regexp_replace(
        rtrim(v_text, ','), '^(?:["''`](.+)["''`]|\[id=(.+)\])$', '\1\2'
    );
    v_id       text;
begin
    perform kl_internal.require_permission('state:view');
    -- Try the text as given before the stripped text, because quotes can be part of an address.
    foreach v_id in array v_text || array_remove(array_remove(array[v_bare], v_text), '') loop
        if not p_partial and v_id not in ('', '(sensitive value)') then
            return query
            select
                coalesce(p_state, (
                    select s.short_name
                    from kl_internal.secured_states as s
                    where s.state_id = r.state_id
                )),
                r.state_id, r.address, r.module, r.type, r.version_no, r.changed_at, r.actor,
                r.path, true, r.author
            from kl_internal.searched_resources(v_state_id) as r
            where r.resource_id = v_id or r.arn = v_id;
            exit when found;
        end if;
        return query
        select
            coalesce(p_state, s.short_name), r.state_id, r.address, r.module, r.type, r.version_no,
            r.changed_at, r.actor, r.path, false, r.author
        from kl.search_resources(v_id, p_state) as r
        left join kl_internal.secured_states as s on p_state is null and s.state_id = r.state_id;
        exit when found;
    end loop;
end;
$$;

comment on function kl.locate_resources(text, text, boolean) is
'Find the resources whose ID or ARN equals a string or, if there are none, search for the string.

The search and the columns are those of kl.search_resources. p_partial: skip the indexed lookup of
an equal ID or ARN, and always search. state: the state''s name, as commands take it. exact: the row
comes from the indexed lookup. Masked values are not found. If nothing matches, the function tries
again without surrounding quotes, a trailing comma or [id=...].
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts, report.';

-- List the current resource instances of the state p_state_id, which must be in this database. If
-- p_state_id is null, list those of all states, including the states in other databases. Inlined.
create or replace function kl_internal.searched_resources(p_state_id uuid)
returns table (
    state_id uuid, address text, module text, type text, version_no bigint, changed_at timestamptz,
    actor text, path text, resource_id text, arn text, author text
)
language sql stable
as $$
    select
        r.state_id, r.address,
        case
            when r.module is null or strpos(r.module, '[') = 0 then r.module
            else kl_internal.path_address(kl_internal.config_path(r.module))
        end,
        r.type, r.opened_no, r.created_at, r.actor, r.path, r.resource_id, r.arn, r.author
    from (
        select
            c.state_id, c.address, c.module, c.type, c.opened_no, v.created_at, v.actor, c.path,
            c.resource_id, c.arn, kl_internal.author_name(v.imported, v.identity, v.actor) as author
        from kl_internal.current_resources as c
        left join kl_internal.state_versions as v
            on v.state_id = c.state_id and v.version_no = c.opened_no
        where c.state_id = p_state_id and c.deposed is null
        union all
        select
            r.state_id, r.address, r.module, r.type, r.create_version_no, r.created_at,
            r.create_actor, r.path, r.resource_id, r.arn, r.create_author
        from kl_internal.secured_resources as r
        where p_state_id is null and r.deposed_key is null
    ) as r;
$$;

-- Step 2 of the rule in output_secrets.sql: mark the secrets of its upstreams in a reader.

-- p_ids: null for the whole history. p_values: new secrets of an upstream that has called
-- lock_secrets; null for the secrets of all upstreams.
create or replace function kl_internal.mark_secrets(
    p_state_id uuid,
    p_ids      bigint[] default null,
    p_values   text[] default null
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set jit = off
set enable_memoize = off  -- it would hash each document, and none repeats
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_paths      text[];
    v_has_output boolean;
begin
    if p_values is null then
        perform kl_internal.lock_upstreams(p_state_id);
    end if;
    if not exists (select from kl_internal.upstream_secrets as s where s.reader_id = p_state_id)
    then
        return;
    end if;
    with removed as (
        select r.digest from kl_internal.removed_marks as r where r.state_id = p_state_id
    ),
    matches as (
        select
            f.config_path, f.marks, f.upstream, f.output,
            bool_or(f.is_used or not kl_internal.is_known(p_state_id, f.id))
                over (partition by f.upstream, f.output) as may_be_used
        from kl_internal.find_secrets(p_state_id, p_ids, p_values) as f
        where not exists (select from removed)
            or kl_internal.text_digest(f.match) not in (table removed)
    ),
    found as materialized (
        select distinct m.config_path, m.marks, m.upstream, m.output
        from matches as m
        where m.may_be_used
    ),
    added as (
        insert into kl_internal.sensitive_marks (
            state_id, config_path, marks, upstream, output, digest
        )
        select p_state_id, f.*, kl_internal.mark_digest(f.marks, f.upstream, f.output)
        from found as f
        order by 2, 6  -- two upstreams may add marks at once
        on conflict (state_id, config_path, digest) do nothing
        returning config_path
    )
    select
        (select array_agg(a.config_path) from added as a),
        exists (select from found as f where starts_with(f.config_path, E'output\x02'))
    into v_paths, v_has_output;
    if v_paths is not null then
        perform kl_internal.follow_new_marks(p_state_id, v_paths);
    end if;
    if v_has_output then  -- its mark may be older than this secret
        perform kl_internal.confirm_fields(p_state_id, '{}');
    end if;
end;
$$;

-- The secrets of the upstreams of each reader. is_used: kl cannot tell what the reader uses, or it
-- uses their output or any output that contains them, or their output has left a mark there, from
-- which the value can be copied.
create or replace view kl_internal.upstream_secrets as
select
    r.reader_id, r.upstream, k.output, k.value,
    r.outputs is null or r.outputs && array['*', k.output] or k.output = '' or exists (
        select
        from kl_internal.sensitive_marks as m
        where m.state_id = r.reader_id and m.upstream = r.upstream and m.output = k.output
        offset 0
    ) or kl_internal.may_contain((
        select string_agg(u.value, E'\n')
        from kl_internal.readers as o
        join kl_internal.output_secrets as u on u.state_id = o.upstream_id
        where o.reader_id = r.reader_id and (o.outputs is null or o.outputs && array['*', u.output])
    ), k.value) as is_used
from kl_internal.readers as r
join kl_internal.output_secrets as k on k.state_id = r.upstream_id and k.is_secret;

-- Whether a text has the longest part of a secret that YAML, JSON and URLs leave as it is, or has
-- the secret in base64, at any of the three alignments.
create or replace function kl_internal.may_contain(p_text text, p_secret text)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_text is not null and (
        strpos(p_text, kl_internal.longest_part(p_secret, '[^A-Za-z0-9_.-]+')) > 0 or exists (
            select
            from convert_to(p_secret, 'UTF8') as b (bytes), generate_series(1, 3) as s (start)
            where strpos(p_text, encode(
                substr(b.bytes, s.start, least((length(b.bytes) - s.start + 1) / 3 * 3, 54)),
                'base64'  -- 54 bytes fit into its first line
            )) > 0
        )
    );
$$;

create or replace function kl_internal.longest_part(p_text text, p_separator text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select p.part
    from regexp_split_to_table(p_text, p_separator) as p (part)
    order by length(p.part) desc
    limit 1;
$$;

-- Where objects have the secrets, as marks. match: what removed_marks has a digest of. Inlined.
create or replace function kl_internal.find_secrets(
    p_state_id uuid,
    p_ids      bigint[],
    p_values   text[]
)
returns table (
    id bigint, config_path text, marks jsonb, upstream text, output text, is_used boolean,
    match text
)
language sql stable
as $$
    with secrets as materialized (
        select
            s.upstream, s.output, s.value, kl_internal.secret_forms(s.value) as forms,
            kl_internal.longest_part(s.value, '[^ !#-%(-.0-;=?-\[\]-~]+') as part  -- not escaped
        from kl_internal.upstream_secrets as s
        where s.reader_id = p_state_id and (p_values is null or s.value = any (p_values))
    ),
    hits as materialized (
        select
            o.id, b.config_path, m.marks, s.upstream, s.output, s.value,
            b.config_path || m.marks::text || s.value as match
        from unnest(coalesce(p_ids, array(
            select o.id from kl_internal.objects as o where o.state_id = p_state_id
        ))) as i (id)
        cross join lateral (
            select
                o.id, o.block, coalesce(o.abbreviated, kl_internal.projected(o.body)), f.patterns
            from kl_internal.object_of(p_state_id, i.id) as o
            cross join lateral (select o.body::text offset 0) as t (body)
            cross join lateral (
                select array_agg('%' || s.part || '%')
                from secrets as s
                where strpos(t.body, s.part) > 0
            ) as f (patterns)
            where f.patterns is not null  -- other objects are not parsed
            offset 0
        ) as o (id, block, document, patterns)
        cross join lateral kl_internal.block_of(p_state_id, o.block) as b
        cross join lateral kl_internal.strings_like(
            case
                when b.mode = 'output' then o.document -> 'value'
                -- Its outputs are masked in any case.
                when b.type = 'terraform_remote_state'
                    then jsonb_build_object('config', o.document #> '{attributes,config}')
                else o.document -> 'attributes'
            end,
            o.patterns
        ) as p
        cross join lateral (
            select jsonb_build_array(case b.mode when 'output' then '[]' else p.path end)
        ) as m (marks)
        cross join lateral (
            select s.*
            from secrets as s
            cross join unnest(s.forms) as f (form)
            where strpos(p.value, f.form) > 0
            offset 0
        ) as s
    ),
    used as materialized (  -- is_used is expensive, so only the secrets that were found get it
        select s.upstream, s.output, s.value
        from kl_internal.upstream_secrets as s
        where s.reader_id = p_state_id and case
            when s.value in (select h.value from hits as h) then s.is_used
        end
    )
    select
        h.id, h.config_path, h.marks, h.upstream, h.output,
        (h.upstream, h.output, h.value) in (table used), h.match
    from hits as h;
$$;

-- The strings that may match a pattern, with their paths as Terraform writes sensitive ones. Fields
-- without a match are not entered. Inlined.
create or replace function kl_internal.strings_like(p_value jsonb, p_patterns text[])
returns table (path jsonb, value text)
language sql stable
as $$
    with recursive fields (path, value) as (
        select '[]'::jsonb, p_value
        union all
        select
            f.path || case
                when e.key is null then '{}'
                else jsonb_build_object('type', 'get_attr', 'value', e.key)
            end,
            case when kl_internal.is_dynamic(e.value) then e.value -> 'value' else e.value end
        from fields as f
        cross join lateral kl_internal.members(f.value) as e
        where e.value::text like any (p_patterns)
    )
    select f.path, f.value #>> '{}' from fields as f where jsonb_typeof(f.value) = 'string';
$$;

-- The fields of an object, or the elements of an array, whose key is null. Inlined.
create or replace function kl_internal.members(p_value jsonb)
returns table (key text, value jsonb)
language sql immutable
as $$
    select e.key, e.value from jsonb_each(p_value) as e where jsonb_typeof(p_value) = 'object'
    union all
    select null, e.value
    from jsonb_array_elements(p_value) as e
    where jsonb_typeof(p_value) = 'array';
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
    -- Rows without the name of their output give way to those with one. The marks of the earlier
    -- release stay: their secret may be pruned, and another one found at the same attribute.
    delete from kl_internal.output_secrets as k
    using kl_internal.output_secrets as n
    where (n.state_id, n.value) = (k.state_id, kl_internal.trimmed(k.value))
        and n.is_secret >= k.is_secret and k.output = '' and n.output <> '';
    delete from kl_internal.sensitive_marks as m
    using kl_internal.sensitive_marks as n
    where (n.state_id, n.config_path, n.marks) = (m.state_id, m.config_path, m.marks)
        and m.upstream <> '' and m.output = '' and n.output <> '';
    return v_flagged;
end;
$$;

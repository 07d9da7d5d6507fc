-- Terraform drops the mark of a sensitive output in terraform_remote_state. One rule restores it:
--
-- 1. Mark. Where a reader has a secret of a state that it reads (an upstream), it gets a mark,
--    unless kl knows that the reader uses no output that contains the secret.
-- 2. Learn (output_secrets.sql). The strings of a marked output are stored. One is a secret if it
--    is the whole value, is named like a secret, or contains a value that its state masks.
-- 3. Repeat in the readers of each state that has learned something.
--
-- This ends even if states read each other: each round needs a string that is new or has become a
-- secret, and the stored outputs have only finitely many.
--
-- Example: db has the sensitive output login = {user = "postgres", password = P}. app reads it, and
-- has the output url = "pg://postgres:P@db". Round 1, in db, learns that P is a secret; "postgres"
-- is none. Round 2, in app, marks url and learns its value. Round 3 finds that in no reader of app.

-- Apply the rule to objects that are new or have new marks. p_ids: null for the whole history.
create or replace function kl_internal.mark_secrets(p_state_id uuid, p_ids bigint[] default null)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_states   uuid[] := array[p_state_id];
    v_ids      bigint[] := p_ids;
    v_secrets  text[];  -- null: all
    v_learners uuid[];
    v_news     text;
begin
    perform kl_internal.lock_upstreams(p_state_id);
    loop
        select array_agg(s.id), string_agg(n.strings, '') into v_learners, v_news
        from unnest(v_states) as s (id)
        cross join lateral kl_internal.mark_objects(s.id, v_ids, v_secrets) as m (ids)
        cross join lateral kl_internal.learn_secrets(s.id, v_ids || m.ids) as n (strings)
        where n.strings <> '';
        exit when v_learners is null;

        v_states := kl_internal.lock_readers(v_learners);
        v_ids := null;
        -- A reader can take the secret of any of its upstreams out of the new strings.
        v_secrets := array(
            select s.value
            from kl_internal.upstream_secrets as s
            where s.reader_id = any (v_states)
            group by s.value
            having kl_internal.may_contain(v_news, min(s.value))  -- min: not once for each reader
        );
    end loop;
end;
$$;

-- Step 1. Returns the objects that step 2 must read again because of the new marks.
create or replace function kl_internal.mark_objects(
    p_state_id uuid,
    p_ids      bigint[],
    p_secrets  text[]
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set jit = off
set enable_memoize = off  -- it would hash each document, and none repeats
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_paths text[];
begin
    if p_secrets = '{}'
        or not exists (select from kl_internal.upstream_secrets as s where s.reader_id = p_state_id)
    then
        return '{}';
    end if;
    with hits as materialized (
        select f.*
        from kl_internal.find_secrets(p_state_id, p_ids, p_secrets) as f
        where f.digest not in (
            select r.digest from kl_internal.removed_marks as r where r.state_id = p_state_id
        )
    ),
    used as materialized (
        select h.upstream, h.output
        from hits as h
        group by h.upstream, h.output, h.secret
        having kl_internal.may_contain((select kl_internal.used_strings(p_state_id)), h.secret)
            or not kl_internal.are_known(p_state_id, array_agg(h.id))
    ),
    added as (
        insert into kl_internal.sensitive_marks (
            state_id, config_path, marks, upstream, output, digest
        )
        select distinct
            p_state_id, h.config_path, h.marks, h.upstream, h.output,
            kl_internal.mark_digest(h.marks, h.upstream, h.output)
        from hits as h
        where (h.upstream, h.output) in (table used)
        on conflict (state_id, config_path, digest) do nothing
        returning config_path
    )
    select array_agg(a.config_path) into v_paths from added as a;
    if v_paths is null then
        return '{}';
    end if;
    perform kl_internal.invalidate_paths(p_state_id, v_paths);
    return kl_internal.objects_to_learn(p_state_id, kl_internal.share_marks(p_state_id, v_paths));
end;
$$;

create or replace view kl_internal.upstream_secrets as
select r.reader_id, r.upstream, k.output, k.value
from kl_internal.readers as r
join kl_internal.output_secrets as k on k.state_id = r.upstream_id and k.is_secret;

-- The strings of the marked outputs that a reader may use, as one text. An output that has left a
-- mark counts as used, since its value can be copied from there.
create or replace function kl_internal.used_strings(p_state_id uuid)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select string_agg(k.value, E'\n')
    from kl_internal.readers as r
    join kl_internal.output_secrets as k on k.state_id = r.upstream_id
    where r.reader_id = p_state_id and (
        r.outputs is null or r.outputs && array['*', k.output] or k.output = ''
        or (r.upstream, k.output) in (
            select m.upstream, m.output
            from kl_internal.sensitive_marks as m
            where m.state_id = p_state_id and m.upstream is not null
        )
    );
$$;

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

-- Where objects have the secrets of upstreams, as marks. digest: as in removed_marks. Inlined.
create or replace function kl_internal.find_secrets(
    p_state_id uuid,
    p_ids      bigint[],
    p_secrets  text[]
)
returns table (
    id bigint, config_path text, marks jsonb, upstream text, output text, secret text, digest uuid
)
language sql stable
as $$
    with secrets as materialized (
        select
            s.upstream, s.output, s.value, kl_internal.secret_forms(s.value) as forms,
            kl_internal.longest_part(s.value, '[^ !#-%(-.0-;=?-\[\]-~]+') as part  -- not escaped
        from kl_internal.upstream_secrets as s
        where s.reader_id = p_state_id and (p_secrets is null or s.value = any (p_secrets))
    )
    select
        i.id, b.config_path, m.marks, s.upstream, s.output, s.value,
        kl_internal.text_digest(b.config_path || m.marks::text || s.value)
    from unnest(coalesce(p_ids, array(
        select o.id from kl_internal.objects as o where o.state_id = p_state_id
    ))) as i (id)
    cross join lateral (
        select o.block, coalesce(o.abbreviated, kl_internal.projected(o.body)), f.patterns
        from kl_internal.object_of(p_state_id, i.id) as o
        cross join lateral (select o.body::text offset 0) as t (body)
        cross join lateral (
            select array_agg('%' || s.part || '%')
            from secrets as s
            where strpos(t.body, s.part) > 0
        ) as f (patterns)
        where f.patterns is not null  -- other objects are not parsed
        offset 0
    ) as o (block, document, patterns)
    cross join lateral kl_internal.block_of(p_state_id, o.block) as b
    cross join lateral kl_internal.strings_like(o.patterns, case
        when b.mode = 'output' then o.document -> 'value'
        when b.type = 'terraform_remote_state'  -- its outputs are masked in any case
            then jsonb_build_object('config', o.document #> '{attributes,config}')
        else o.document -> 'attributes'
    end) as p
    cross join lateral (
        select jsonb_build_array(case b.mode when 'output' then '[]' else p.path end)
    ) as m (marks)
    cross join lateral (
        select s.*
        from secrets as s
        cross join unnest(s.forms) as f (form)
        where strpos(p.value, f.form) > 0
        offset 0
    ) as s;
$$;

-- The strings that may match a pattern, with their paths as Terraform writes sensitive ones. Fields
-- without a match are not entered. Inlined.
create or replace function kl_internal.strings_like(p_patterns text[], p_value jsonb)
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
            v.value
        from fields as f
        cross join lateral kl_internal.members(f.value) as e
        -- Paths leave out the wrapper of a dynamic value. A map may only look like one.
        cross join lateral unnest(case
            when kl_internal.is_dynamic(e.value) then array[e.value -> 'value', e.value -> 'type']
            else array[e.value]
        end) as v (value)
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

-- Apply the rule to the history of an earlier release, whose marks all stay. Returns whether it
-- found objects with incomplete marks.
create or replace function kl_internal.review_stored_secrets()
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   record;
    v_flagged boolean := false;
    v_ids     bigint[];
begin
    for v_state in select s.id, s.version_no from kl_internal.states as s loop
        v_flagged := kl_internal.flag_unmarked(v_state.id, 1, v_state.version_no) or v_flagged;
        v_ids := array(select o.id from kl_internal.objects as o where o.state_id = v_state.id);
        perform kl_internal.find_upstreams(v_state.id, v_ids);
        perform kl_internal.learn_secrets(v_state.id, v_ids);
    end loop;
    -- Rows without the name of their output give way to those with one.
    delete from kl_internal.output_secrets as k
    using kl_internal.output_secrets as n
    where (n.state_id, n.value) = (k.state_id, btrim(k.value, E' \t\r\n'))
        and n.is_secret >= k.is_secret and k.output = '' and n.output <> '';
    perform kl_internal.mark_secrets(s.id) from kl_internal.states as s;
    return v_flagged;
end;
$$;

-- Terraform drops the mark of a sensitive output in terraform_remote_state. One rule restores it:
--
-- 1. Mark. If a state (the reader) contains a secret of a state that it reads (an upstream), mark
--    that attribute, unless kl knows that the reader uses no output that contains the secret.
-- 2. Learn (output_secrets.sql). Store the strings of each marked output. A string is a secret if
--    it is the whole value, is named like a secret, or contains a value that its state masks.
-- 3. Repeat both steps in the readers of each state that has learned a new string or secret.
--
-- A mark is a path that the views mask; the stored state stays as it is. The rule runs when a state
-- is written, or when the record of the upstreams and outputs that it reads changes. So it does not
-- matter which state is stored first, and queries do no extra work.
--
-- The repetition ends even if states read each other: each round needs a string that is new or has
-- become a secret, and the stored outputs have only finitely many strings.
--
-- Example: db has the sensitive output login = {user = "postgres", password = P}. app reads it, and
-- has the output url = "pg://postgres:P@db". Round 1, in db, learns that P is a secret and
-- "postgres" is not. Round 2, in app, marks url and learns its value. Round 3 searches the readers
-- of app for that value, finds nothing, and ends the loop.

-- Run the three steps at the top of this file, starting with the objects p_ids, which are new or
-- have new marks. If p_ids is null, start with the state's objects in all versions.
create or replace function kl_internal.mark_secrets(p_state_id uuid, p_ids bigint[] default null)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_states   uuid[] := array[p_state_id];  -- the states to search in this round
    v_ids      bigint[] := p_ids;
    v_secrets  text[];  -- the secrets to search for, or null for all
    v_learners uuid[];  -- the states that learned a string in this round
    v_news     text;  -- the strings that they learned
begin
    perform kl_internal.lock_upstreams(p_state_id);
    loop
        -- Steps 1 and 2: mark the objects of each state, and learn from them.
        select array_agg(state.id), string_agg(learned.strings, '') into v_learners, v_news
        from unnest(v_states) as state (id)
        cross join lateral kl_internal.mark_objects(state.id, v_ids, v_secrets) as marked (ids)
        cross join lateral kl_internal.learn_secrets(state.id, v_ids || marked.ids)
            as learned (strings)
        where learned.strings <> '';
        exit when v_learners is null;

        -- Step 3: the next round searches all versions of the states that read one of v_learners.
        v_states := kl_internal.lock_readers(v_learners);
        v_ids := null;
        -- Limit the next round to the secrets that the new strings may contain. Consider the
        -- secrets of all upstreams of the readers, because a reader may extract one upstream's
        -- secret from a longer string of another.
        v_secrets := array(
            select secret.value
            from kl_internal.upstream_secrets as secret
            where secret.reader_id = any (v_states)
            group by secret.value
            -- min() makes may_contain run once for each secret, not once for each reader.
            having kl_internal.may_contain(v_news, min(secret.value))
        );
    end loop;
end;
$$;

-- Step 1: mark the attributes and outputs among the objects p_ids that contain one of the upstream
-- secrets p_secrets. Null means all objects or all secrets. Returns the IDs of the objects that
-- learn_secrets must read again because of the new marks.
create or replace function kl_internal.mark_objects(
    p_state_id uuid,
    p_ids      bigint[],
    p_secrets  text[]
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_memoize = off  -- Memoize would hash each document, although none repeats
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_paths text[];
begin
    if p_secrets = '{}'
        or not exists (
            select from kl_internal.upstream_secrets as secret where secret.reader_id = p_state_id
        )
    then
        return '{}';
    end if;
    with hits as materialized (
        select hit.*
        from kl_internal.find_secrets(p_state_id, p_ids, p_secrets) as hit
        -- A match that an administrator has rejected (kl.remove_marks) is not marked again.
        where hit.digest not in (
            select removed.digest
            from kl_internal.removed_marks as removed
            where removed.state_id = p_state_id
        )
    ),
    -- The upstream outputs whose matches get marks. A match is ignored as a coincidence only if:
    -- - no output that this state uses contains the secret; and
    -- - all matching objects come from a configuration that kl has read (known_objects.sql).
    used as materialized (
        select hit.upstream, hit.output
        from hits as hit
        group by hit.upstream, hit.output, hit.secret
        having kl_internal.may_contain((select kl_internal.used_strings(p_state_id)), hit.secret)
            or not kl_internal.are_known(p_state_id, array_agg(hit.id))
    ),
    added as (
        insert into kl_internal.sensitive_marks (
            state_id, config_path, marks, upstream, output, digest
        )
        select distinct
            p_state_id, hit.config_path, hit.marks, hit.upstream, hit.output,
            kl_internal.mark_digest(hit.marks, hit.upstream, hit.output)
        from hits as hit
        where (hit.upstream, hit.output) in (table used)
        on conflict (state_id, config_path, digest) do nothing
        returning config_path
    )
    select array_agg(added.config_path) into v_paths from added;
    if v_paths is null then
        return '{}';
    end if;
    perform kl_internal.invalidate_paths(p_state_id, v_paths);
    return kl_internal.objects_to_learn(p_state_id, kl_internal.share_marks(p_state_id, v_paths));
end;
$$;

-- The secrets that each reader could have copied from its upstreams.
create or replace view kl_internal.upstream_secrets as
select reader.reader_id, reader.upstream, string.output, string.value
from kl_internal.readers as reader
join kl_internal.output_secrets as string
    on string.state_id = reader.upstream_id and string.is_secret;

-- The strings of the marked upstream outputs that the state may use, joined by newlines. An output
-- that has already caused a mark in this state counts as used, because the configuration can copy
-- its value from the marked attribute.
create or replace function kl_internal.used_strings(p_state_id uuid)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select string_agg(string.value, E'\n')
    from kl_internal.readers as reader
    join kl_internal.output_secrets as string on string.state_id = reader.upstream_id
    where reader.reader_id = p_state_id and (
        -- An output counts as used in any of these cases:
        -- - kl has not recorded which outputs the reader uses.
        -- - The reader uses all outputs ('*'), or this one.
        -- - An earlier Kilolock release stored the string without the output's name.
        reader.outputs is null or reader.outputs && array['*', string.output] or string.output = ''
        or (reader.upstream, string.output) in (
            select mark.upstream, mark.output
            from kl_internal.sensitive_marks as mark
            where mark.state_id = p_state_id and mark.upstream is not null
        )
    );
$$;

-- Whether a text may contain a secret, even an escaped or encoded one. This looks for the longest
-- part of the secret that YAML, JSON and URLs never escape, and for the secret in base64 at each of
-- the three possible byte offsets.
create or replace function kl_internal.may_contain(p_text text, p_secret text)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_text is not null and (
        strpos(p_text, kl_internal.longest_part(p_secret, '[^A-Za-z0-9_.-]+')) > 0 or exists (
            select
            from convert_to(p_secret, 'UTF8') as secret (bytes),
                generate_series(1, 3) as shift (start)
            where strpos(p_text, encode(
                substr(
                    secret.bytes, shift.start,
                    least((length(secret.bytes) - shift.start + 1) / 3 * 3, 54)
                ),
                'base64'  -- at most 54 bytes, so that encode adds no line break
            )) > 0
        )
    );
$$;

-- The longest part of a string between the matches of a regular expression.
create or replace function kl_internal.longest_part(p_text text, p_separator text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select split.part
    from regexp_split_to_table(p_text, p_separator) as split (part)
    order by length(split.part) desc
    limit 1;
$$;

-- Search a state's objects for the secrets of its upstreams, and return a mark for each match. A
-- null argument means all objects or all secrets. digest identifies the match in removed_marks. It
-- covers the address and the secret, so a mark that an administrator has removed is added again if
-- the block moves or the secret changes. Inlined.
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
            secret.upstream, secret.output, secret.value,
            kl_internal.secret_forms(secret.value) as forms,
            -- part is the secret's longest substring that JSON never escapes. It can be found in an
            -- object's raw text, without parsing.
            kl_internal.longest_part(secret.value, '[^ !#-%(-.0-;=?-\[\]-~]+') as part
        from kl_internal.upstream_secrets as secret
        where secret.reader_id = p_state_id
            and (p_secrets is null or secret.value = any (p_secrets))
    )
    select
        given.id, block.config_path, marking.marks, secret.upstream, secret.output, secret.value,
        kl_internal.text_digest(block.config_path || marking.marks::text || secret.value)
    from unnest(coalesce(p_ids, array(
        select object.id from kl_internal.objects as object where object.state_id = p_state_id
    ))) as given (id)
    cross join lateral (
        select
            object.block, coalesce(object.abbreviated, kl_internal.projected(object.body)),
            matching.patterns
        from kl_internal.object_of(p_state_id, given.id) as object
        cross join lateral (select object.body::text offset 0) as raw (body)
        cross join lateral (
            select array_agg('%' || secret.part || '%')
            from secrets as secret
            where strpos(raw.body, secret.part) > 0
        ) as matching (patterns)
        where matching.patterns is not null  -- other objects are not parsed
        offset 0
    ) as object (block, document, patterns)
    cross join lateral kl_internal.block_of(p_state_id, object.block) as block
    cross join lateral kl_internal.strings_like(object.patterns, case
        when block.mode = 'output' then object.document -> 'value'
        -- Search only the config of a terraform_remote_state, because its outputs are always
        -- masked.
        when block.type = 'terraform_remote_state'
            then jsonb_build_object('config', object.document #> '{attributes,config}')
        else object.document -> 'attributes'
    end) as string
    cross join lateral (
        -- An output is marked as a whole, and a resource at the path of the string.
        select jsonb_build_array(case block.mode when 'output' then '[]' else string.path end)
    ) as marking (marks)
    cross join lateral (
        -- Require the string to contain the whole secret, plain or JSON-escaped. The patterns have
        -- matched only a substring of the secret.
        select secret.*
        from secrets as secret
        cross join unnest(secret.forms) as encoded (form)
        where strpos(string.value, encoded.form) > 0
        offset 0
    ) as secret;
$$;

-- The strings in a value that may match one of the LIKE patterns, with their paths in the format of
-- Terraform's sensitive paths. The search skips a field whose JSON text matches no pattern.
-- Inlined.
create or replace function kl_internal.strings_like(p_patterns text[], p_value jsonb)
returns table (path jsonb, value text)
language sql stable
as $$
    with recursive fields (path, value) as (
        select '[]'::jsonb, p_value
        union all
        select
            field.path || case
                when child.key is null then '{}'
                else jsonb_build_object('type', 'get_attr', 'value', child.key)
            end,
            unwrapped.value
        from fields as field
        cross join lateral kl_internal.members(field.value) as child
        -- Paths omit the {"type", "value"} wrapper of a dynamic value. "type" is searched too,
        -- because an ordinary map may have the same two keys.
        cross join lateral unnest(case
            when kl_internal.is_dynamic(child.value)
                then array[child.value -> 'value', child.value -> 'type']
            else array[child.value]
        end) as unwrapped (value)
        where child.value::text like any (p_patterns)
    )
    select field.path, field.value #>> '{}'
    from fields as field
    where jsonb_typeof(field.value) = 'string';
$$;

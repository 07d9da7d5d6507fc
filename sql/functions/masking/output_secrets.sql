-- Step 2 of the rule in upstream_secrets.sql: store ("learn") the secrets in a state's marked
-- outputs. The other strings of those outputs are stored as *candidates*, because a later mark may
-- show that they are secrets too.
--
-- terraform_remote_state drops an output's sensitivity, so Kilolock searches the reading states for
-- these strings. A mark is the record that a value is sensitive.

-- Store the secrets and candidates of the marked outputs among the objects p_ids, and promote the
-- candidates that prove to be secrets. Returns the strings that are new or have become secrets,
-- joined by newlines. mark_secrets searches the state's readers only if the result is not empty.
create or replace function kl_internal.learn_secrets(p_state_id uuid, p_ids bigint[])
returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_added    text;
    -- The earliest version that wrote one of the outputs. Null unless there is a new candidate.
    v_since_no bigint;
begin
    with outputs as (
        select output.* from kl_internal.marked_outputs(p_state_id, p_ids) as output
    ),
    added as (
        insert into kl_internal.output_secrets as stored (
            state_id, digest, output, value, is_secret
        )
        select
            p_state_id, kl_internal.text_digest(output.name || E'\n' || string.value),
            output.name, string.value,
            bool_or(string.is_secret)
        from outputs as output
        cross join lateral kl_internal.long_strings(output.name, output.value) as string
        group by output.name, string.value
        -- A candidate can become a secret, but a secret never becomes a candidate.
        on conflict (state_id, digest) do update set is_secret = true
        where excluded.is_secret and not stored.is_secret
        returning stored.is_secret, stored.value
    )
    select
        string_agg(added.value || E'\n', ''),
        case
            when not bool_and(added.is_secret)
                then (select min(output.opened_no) from outputs as output)
        end
    into v_added, v_since_no
    from added;
    -- If there is a new candidate, check it against every object that has existed since its output
    -- was written. Its value may come from a masked attribute of any of these objects.
    if v_since_no is not null then
        p_ids := array(
            select unnest(p_ids)
            union
            select object.id
            from kl_internal.objects as object
            where object.state_id = p_state_id
                and (object.closed_no is null or object.closed_no >= v_since_no)
        );
    end if;
    return concat(v_added, kl_internal.confirm_candidates(p_state_id, p_ids));
end;
$$;

-- Return the marked outputs among the objects p_ids. Also return the outputs that a slice stores
-- privately because another slice owns their name, if they are sensitive or contain a secret of an
-- upstream state. Inlined.
create or replace function kl_internal.marked_outputs(p_state_id uuid, p_ids bigint[])
returns table (name text, value jsonb, opened_no bigint)
language sql stable
as $$
    select
        substr(output.address, 8), kl_internal.projected(output.body) -> 'value', output.opened_no
    from unnest(p_ids) as given (id)
    cross join lateral kl_internal.object_of(p_state_id, given.id) as output
    where starts_with(output.address, 'output.') and exists (
        select
        from kl_internal.sensitive_marks as mark
        where mark.state_id = p_state_id and mark.config_path = output.path
        offset 0
    )
    union all
    -- Search the private outputs of slices for upstream secrets here. They have no row in
    -- kl_internal.objects, so mark_objects misses them.
    select output.name, parsed.document -> 'value', coalesce(slice.serial_no, 0)
    from kl_internal.slices as slice
    cross join unnest(slice.clashing, slice.clashing_bodies) as output (name, body)
    cross join kl_internal.projected(output.body) as parsed (document)
    where slice.state_id = p_state_id and (parsed.document @> '{"sensitive": true}' or exists (
        select
        from kl_internal.upstream_secrets as secret
        cross join unnest(kl_internal.secret_forms(secret.value)) as encoded (form)
        join kl_internal.strings_like('{%}', parsed.document) as string
            on strpos(string.value, encoded.form) > 0
        where secret.reader_id = p_state_id
    ));
$$;

-- The strings of a sensitive value that are long enough to search for (8 characters), including
-- those inside JSON-encoded strings. p_name is the value's name, such as an output's. Surrounding
-- white space is trimmed if 8 characters remain. is_secret is true if the string is the whole
-- value, or is named like a secret.
create or replace function kl_internal.long_strings(p_name text, p_value jsonb)
returns table (value text, is_secret boolean)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    -- is_named says whether a field is named like a secret. It is null if the name does not tell.
    with recursive fields (name, value, is_named) as (
        select '', jsonb_build_object(p_name, p_value), false
        union all
        select coalesce(child.key, field.name), child.value, case
            -- An array element inherits from its array.
            when child.key is null then field.is_named
            -- Classify a field by its own name, unless it is a string whose parent is named like a
            -- secret.
            when field.is_named is not true or jsonb_typeof(child.value) <> 'string'
                then child.is_named
            -- Under a plural such as "passwords", every string is a secret, whatever its key.
            when lower(field.name) ~ kl_internal.name_ending('plural') then true
            -- Under a singular such as "secret", a string whose key gives no indication is a
            -- secret, unless a sibling is named like one. So x is a secret in secret = {data = x},
            -- but not in secret = {data = x, password = y}.
            else coalesce(child.is_named, child.has_named is not true)
        end
        from fields as field
        cross join lateral (
            select
                member.key, member.value, naming.is_named,
                bool_or(naming.is_named) over () as has_named
            from kl_internal.members(kl_internal.decoded(field.value)) as member
            cross join kl_internal.secrecy(member.key, member.value #>> '{}') as judged (level)
            cross join lateral (
                select nullif(judged.level, kl_internal.level('neutral'))
                    >= kl_internal.level('possible')
            ) as naming (is_named)
        ) as child
    )
    select
        coalesce(substring(string.text, '\S.{6,}\S'), string.text),
        field.value = p_value or field.is_named is true
    from fields as field
    cross join lateral (
        select field.value #>> '{}'
        union all
        -- A JSON-encoded string also counts without its quotes and escapes.
        select kl_internal.decoded(field.value) #>> '{}' where field.value #>> '{}' like '"%'
    ) as string (text)
    where jsonb_typeof(field.value) = 'string'
        and length(string.text) >= 8 and string.text <> '(scrubbed)';
$$;

-- The object, array or string that a string encodes as JSON. Any other value is returned as it is.
create or replace function kl_internal.decoded(p_value jsonb)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if jsonb_typeof(p_value) = 'string' and p_value #>> '{}' ~ '^\s*[[{"]' then
        return kl_internal.projected((p_value #>> '{}')::json);
    end if;
    return p_value;
exception
    when data_exception or program_limit_exceeded then
        return p_value;
end;
$$;

-- Promote a candidate to a secret if it contains another secret, or a value that is masked in the
-- objects p_ids. Returns the promoted strings, joined by newlines, or null. Sharing an output with
-- a password is not enough: a region that became a secret would mask every ARN.
create or replace function kl_internal.confirm_candidates(p_state_id uuid, p_ids bigint[])
returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_candidates constant text := (
        select string_agg(candidate.value, E'\n')
        from kl_internal.output_secrets as candidate
        where candidate.state_id = p_state_id and not candidate.is_secret
    );
    v_confirmed  text;
begin
    if v_candidates is null then
        return null;
    end if;
    with masked as materialized (
        select distinct encoded.form
        from (
            -- The secrets that are masked in the objects p_ids.
            select hidden.value from kl_internal.masked_strings(p_state_id, p_ids) as hidden (value)
            union all
            -- The secrets in the state's own outputs.
            select own.value
            from kl_internal.output_secrets as own
            where own.state_id = p_state_id and own.is_secret
            union all
            -- The secrets of upstreams, if they are in an output that this state may use.
            select upstream.value
            from kl_internal.upstream_secrets as upstream
            where upstream.reader_id = p_state_id
                and kl_internal.may_contain(v_candidates, upstream.value)
                and kl_internal.may_contain(
                    (select kl_internal.used_strings(p_state_id)), upstream.value
                )
        ) as secret (value)
        cross join unnest(kl_internal.secret_forms(secret.value)) as encoded (form)
        where strpos(v_candidates, encoded.form) > 0
    ),
    confirmed as (
        update kl_internal.output_secrets as candidate
        set is_secret = true
        where candidate.state_id = p_state_id and not candidate.is_secret
            and exists (select from masked where strpos(candidate.value, masked.form) > 0)
        returning candidate.value
    )
    select string_agg(confirmed.value || E'\n', '') into v_confirmed from confirmed;
    return v_confirmed;
end;
$$;

-- Return the masked strings of the resource objects p_ids that count as secrets (see long_strings).
create or replace function kl_internal.masked_strings(p_state_id uuid, p_ids bigint[])
returns setof text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select string.value
    from (
        select content.id
        from unnest(p_ids) as given (id)
        cross join lateral kl_internal.content_of(p_state_id, given.id) as content
        -- Only objects with marks, with incomplete marks, or of a type in known_secrets are read.
        where content.type not in ('', 'terraform_remote_state')
            and (
                content.is_unmarked
                or kl_internal.known_secrets() ? content.type
                or '[]' <> any (content.marks)
            )
        offset 0  -- parse no other objects
    ) as object
    cross join lateral kl_internal.content_of(p_state_id, object.id) as content
    cross join kl_internal.untyped_attributes(content.document) as attributes (clear)
    cross join lateral (
        select kl_internal.hidden_values(attributes.clear, kl_internal.masked_attributes(
            jsonb_build_object('attributes', attributes.clear), content.type, content.marks
        ))
        union all
        -- Add the strings that are masked because no provider schema has their attribute. They may
        -- be secrets, unless they are named like an identifier.
        select content.document -> 'attributes'
            #> array(select jsonb_array_elements_text(path.steps))
        from jsonb_array_elements(content.hidden_paths) as path (steps)
        where content.hidden_cause = 'no_schema' and not kl_internal.names_identifier(path.steps)
    ) as hidden (value)
    cross join lateral kl_internal.long_strings('', to_jsonb(hidden.value #>> '{}')) as string
    where string.is_secret;
$$;

-- The attributes of an object, without the {"type", "value"} wrappers of dynamic values. Views mask
-- a dynamic value as a whole, but only its marked part is a secret to search for. Inlined.
create or replace function kl_internal.untyped_attributes(p_document jsonb)
returns setof jsonb
language sql stable
as $$
    select jsonb_object_agg(attribute.key, case
        when kl_internal.is_dynamic(attribute.value) then attribute.value -> 'value'
        else attribute.value
    end)
    from kl_internal.members(p_document -> 'attributes') as attribute
    where attribute.key is not null;
$$;

-- Whether an attribute path leads to a tag, to an identifier, or into a list of identifiers.
-- masked_strings skips these values. If a word such as "production" counted as a secret, it would
-- mask the names and tags in every state that reads this one.
create or replace function kl_internal.names_identifier(p_steps jsonb)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select p_steps ->> 0 in ('tags', 'tags_all', 'labels') or (
        attribute.name ~ kl_internal.name_ending('setting')
        -- secret_id is not an identifier: it is the password of a role in Vault.
        and attribute.name <> 'secret_id'
    )
    from (
        select p_steps ->> case when p_steps ->> -1 ~ '^\d+$' then -2 else -1 end
    ) as attribute (name);
$$;

-- The IDs of the objects, in all versions, that learn_secrets must read after the blocks at p_paths
-- got new marks. A resource can only show that a candidate is a secret, so resources are skipped if
-- the state has no candidates.
create or replace function kl_internal.objects_to_learn(p_state_id uuid, p_paths text[])
returns bigint[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(array_agg(object.id), '{}')
    from (select distinct unnest(p_paths)) as marked (path)
    cross join lateral kl_internal.instances_of(p_state_id, marked.path, p_since => 0) as object
    where starts_with(marked.path, E'output\x02') or exists (
        select from kl_internal.output_secrets as candidate
        where candidate.state_id = p_state_id and not candidate.is_secret
    );
$$;

-- Apply new schemas of the types p_types to a state, or to all states if p_state_id is null. Those
-- of p_marked_types have new marks. Invalidate what was cached with the earlier schemas. Then check
-- the candidates again: one that contains a newly masked value is a secret.
create or replace function kl_internal.follow_schemas(
    p_state_id     uuid,
    p_types        text[],
    p_marked_types text[]
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.invalidate_types(p_state_id, p_types, p_marked_types);
    select kl_internal.mark_secrets(state.id, array(
        select object.id
        from kl_internal.blocks as block
        join kl_internal.objects as object
            on object.state_id = block.state_id and object.block = block.digest
        where block.state_id = state.id and block.type in (select unnest(p_types))
    ))
    from (
        select distinct candidate.state_id as id
        from kl_internal.output_secrets as candidate
        where not candidate.is_secret
            and candidate.state_id = coalesce(p_state_id, candidate.state_id)
        order by 1
    ) as state;
$$;

-- Delete the state's secrets and candidates that are no longer in any marked output, current or
-- past. The marks that they caused in other states stay.
create or replace function kl_internal.forget_secrets(p_state_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.lock_upstreams(p_state_id);
    delete from kl_internal.output_secrets as stored
    where stored.state_id = p_state_id and kl_internal.text_digest(stored.value) not in (
        select kl_internal.text_digest(string.value)
        from kl_internal.marked_outputs(p_state_id, array(
            select object.id
            from kl_internal.objects as object
            where object.state_id = p_state_id and starts_with(object.address, 'output.')
        )) as output
        cross join lateral kl_internal.long_strings(output.name, output.value) as string
    );
$$;

-- Step 2 of the rule in upstream_secrets.sql: learn the secrets of a state. Other strings of marked
-- outputs are stored as candidates, since the mark that makes one a secret may come later.

-- Learn from these objects. Returns the strings that are new or have become secrets, as one text.
create or replace function kl_internal.learn_secrets(p_state_id uuid, p_ids bigint[])
returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set jit = off
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_added    text;
    v_since_no bigint;  -- null unless there is a new candidate
begin
    with outputs as (
        select o.* from kl_internal.marked_outputs(p_state_id, p_ids) as o
    ),
    added as (
        insert into kl_internal.output_secrets as k (state_id, digest, output, value, is_secret)
        select
            p_state_id, kl_internal.text_digest(o.name || E'\n' || s.value), o.name, s.value,
            bool_or(s.is_secret)
        from outputs as o
        cross join lateral kl_internal.long_strings(o.name, o.value) as s
        group by o.name, s.value
        on conflict (state_id, digest) do update set is_secret = true
        where excluded.is_secret and not k.is_secret
        returning k.is_secret, k.value
    )
    select
        string_agg(a.value || E'\n', ''),
        case when not bool_and(a.is_secret) then (select min(o.opened_no) from outputs as o) end
    into v_added, v_since_no
    from added as a;
    if v_since_no is not null then  -- its value may come from any object of the same version
        p_ids := array(
            select unnest(p_ids)
            union
            select o.id
            from kl_internal.objects as o
            where o.state_id = p_state_id and (o.closed_no is null or o.closed_no >= v_since_no)
        );
    end if;
    return concat(v_added, kl_internal.confirm_candidates(p_state_id, p_ids));
end;
$$;

-- Those objects that are outputs with a mark, and the outputs that slices keep for themselves, if
-- they are sensitive or have the secret of an upstream. Inlined.
create or replace function kl_internal.marked_outputs(p_state_id uuid, p_ids bigint[])
returns table (name text, value jsonb, opened_no bigint)
language sql stable
as $$
    select substr(o.address, 8), kl_internal.projected(o.body) -> 'value', o.opened_no
    from unnest(p_ids) as i (id)
    cross join lateral kl_internal.object_of(p_state_id, i.id) as o
    where starts_with(o.address, 'output.') and exists (
        select
        from kl_internal.sensitive_marks as m
        where m.state_id = p_state_id and m.config_path = o.path
        offset 0
    )
    union all
    select o.name, d.document -> 'value', coalesce(c.serial_no, 0)
    from kl_internal.slices as c
    cross join unnest(c.clashing, c.clashing_bodies) as o (name, body)
    cross join kl_internal.projected(o.body) as d (document)
    where c.state_id = p_state_id and (d.document @> '{"sensitive": true}' or exists (
        select
        from kl_internal.upstream_secrets as s
        cross join unnest(kl_internal.secret_forms(s.value)) as f (form)
        join kl_internal.strings_like('{%}', d.document) as p on strpos(p.value, f.form) > 0
        where s.reader_id = p_state_id
    ));
$$;

-- The strings of a sensitive value that are long enough to search for, including those in nested
-- JSON, trimmed if they stay long enough. is_secret: it is the whole value, or named like a secret.
create or replace function kl_internal.long_strings(p_name text, p_value jsonb)
returns table (value text, is_secret boolean)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive fields (name, value, is_named) as (
        select '', jsonb_build_object(p_name, p_value), false
        union all
        select coalesce(e.key, f.name), e.value, case
            when e.key is null then f.is_named
            when f.is_named is not true or jsonb_typeof(e.value) <> 'string' then e.is_named
            when f.name ~* '(password|secret|token|key)s$' then true  -- one for each user, say
            else coalesce(e.is_named, e.has_named is not true)  -- unless another field is the one
        end
        from fields as f
        cross join lateral (
            select m.key, m.value, n.is_named, bool_or(n.is_named) over () as has_named
            from kl_internal.members(kl_internal.decoded(f.value)) as m
            cross join lateral (select case  -- null: the name does not tell
                when m.key ~* '(arn|id|name|version|type|url|uri|endpoint|path|file)s?$' then false
                when m.key ~* '^(user|host|region)$' then false
                when m.key ~* 'passw|passphrase|pass$|pwd?$|secret|token|credential$|^keys?$'
                    '|(api|access|account|encryption|master|primary|private|secondary).?key'
                    '|(shared|signing).?key|connection.?string' then true
            end) as n (is_named)
        ) as e
    )
    select coalesce(substring(t.text, '\S.{6,}\S'), t.text), f.value = p_value or f.is_named is true
    from fields as f
    cross join lateral (
        select f.value #>> '{}'
        union all
        select kl_internal.decoded(f.value) #>> '{}' where f.value #>> '{}' like '"%'
    ) as t (text)
    where jsonb_typeof(f.value) = 'string' and length(t.text) >= 8 and t.text <> '(scrubbed)';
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

-- A candidate becomes a secret if it contains a value that these objects mask, or another secret.
-- A region beside a password does not, or it would hide every ARN.
create or replace function kl_internal.confirm_candidates(p_state_id uuid, p_ids bigint[])
returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_candidates constant text := (
        select string_agg(k.value, E'\n')
        from kl_internal.output_secrets as k
        where k.state_id = p_state_id and not k.is_secret
    );
    v_confirmed  text;
begin
    if v_candidates is null then
        return null;
    end if;
    with masked as materialized (
        select distinct f.form
        from (
            select m.value from kl_internal.masked_strings(p_state_id, p_ids) as m (value)
            union all
            select k.value
            from kl_internal.output_secrets as k
            where k.state_id = p_state_id and k.is_secret
            union all
            select s.value
            from kl_internal.upstream_secrets as s
            where s.reader_id = p_state_id and kl_internal.may_contain(v_candidates, s.value)
                and kl_internal.may_contain((select kl_internal.used_strings(p_state_id)), s.value)
        ) as s (value)
        cross join unnest(kl_internal.secret_forms(s.value)) as f (form)
        where strpos(v_candidates, f.form) > 0
    ),
    confirmed as (
        update kl_internal.output_secrets as k
        set is_secret = true
        where k.state_id = p_state_id and not k.is_secret
            and exists (select from masked as m where strpos(k.value, m.form) > 0)
        returning k.value
    )
    select string_agg(c.value || E'\n', '') into v_confirmed from confirmed as c;
    return v_confirmed;
end;
$$;

-- The secrets among the values that marks or schemas hide in resource objects.
create or replace function kl_internal.masked_strings(p_state_id uuid, p_ids bigint[])
returns setof text
language sql stable
set search_path = pg_catalog, pg_temp
set jit = off
as $$
    select s.value
    from (
        select c.id
        from unnest(p_ids) as i (id)
        cross join lateral kl_internal.content_of(p_state_id, i.id) as c
        where c.type not in ('', 'terraform_remote_state')
            and (kl_internal.known_secrets() ? c.type or '[]' <> any (c.marks || c.schema_marks))
        offset 0  -- parse no other objects
    ) as o
    cross join lateral kl_internal.content_of(p_state_id, o.id) as c
    cross join lateral (
        -- Views mask a dynamic value as a whole. Here, only its marked part counts.
        select jsonb_object_agg(a.key, case
            when kl_internal.is_dynamic(a.value) then a.value -> 'value' else a.value
        end)
        from kl_internal.members(c.document -> 'attributes') as a
        where a.key is not null
    ) as a (clear)
    cross join lateral kl_internal.hidden_values(a.clear, kl_internal.masked_attributes(
        jsonb_build_object('attributes', a.clear), c.type, false, c.marks, c.schema_marks
    )) as h (value)
    cross join lateral kl_internal.long_strings('', to_jsonb(h.value #>> '{}')) as s
    where s.is_secret;
$$;

-- The objects, in all versions, at paths with new marks. Resources matter only for candidates.
create or replace function kl_internal.objects_to_learn(p_state_id uuid, p_paths text[])
returns bigint[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(array_agg(o.id), '{}')
    from (select distinct unnest(p_paths)) as p (path)
    cross join lateral kl_internal.instances_of(p_state_id, p.path, p_since => 0) as o
    where starts_with(p.path, E'output\x02') or exists (
        select from kl_internal.output_secrets as k
        where k.state_id = p_state_id and not k.is_secret
    );
$$;

-- A new schema also applies to stored objects. p_state_id: null if it applies to all states.
create or replace function kl_internal.follow_schemas(p_state_id uuid, p_schemas jsonb)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.mark_secrets(s.id, array(
        select o.id
        from kl_internal.blocks as b
        join kl_internal.objects as o on o.state_id = b.state_id and o.block = b.digest
        where b.state_id = s.id and p_schemas ? b.type
    ))
    from (
        select distinct k.state_id as id
        from kl_internal.output_secrets as k
        where not k.is_secret and k.state_id = coalesce(p_state_id, k.state_id)
        order by 1
    ) as s;
$$;

-- Delete the strings that no marked output has any more. Their marks in other states stay.
create or replace function kl_internal.forget_secrets(p_state_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    delete from kl_internal.output_secrets as k
    where k.state_id = p_state_id and kl_internal.text_digest(k.value) not in (
        select kl_internal.text_digest(s.value)
        from kl_internal.marked_outputs(p_state_id, array(
            select o.id
            from kl_internal.objects as o
            where o.state_id = p_state_id and starts_with(o.address, 'output.')
        )) as o
        cross join lateral kl_internal.long_strings(o.name, o.value) as s
    );
$$;

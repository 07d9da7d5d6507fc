-- Terraform drops the mark of a sensitive output in terraform_remote_state. Two steps restore it.
--
-- 1. Learn (this file). A string of 8 or more characters in a marked output is a secret if it is
--    the whole value, is named like a secret, or contains a value that its state masks. JSON in a
--    string is decoded. Other strings are stored as candidates, since their mark may come later.
-- 2. Mark (upstream_secrets.sql). An attribute or output of a reader that contains a secret gets a
--    mark, unless kl knows that the reader uses no output that contains it (upstreams.sql).
--
-- A mark on an output leads from step 2 back to step 1. This cycle ends even if states read each
-- other: each turn needs a new mark or a new secret, and stored objects yield only finitely many.
--
-- Example: db has the sensitive output login = {user = "postgres", password = P}, so P is a secret.
-- app reads login, and has the output url = "pg://postgres:P@db". Step 2 marks url, and step 1
-- makes its value a secret for the readers of app. "postgres" stays a candidate, and masks nothing.
--
-- A write searches its new objects for all secrets, and a new secret is searched for in all stored
-- objects. A lock on the upstream's name makes sure that one of the two sees the other.

-- Called by each write. p_shared: those of p_opened that are outputs or terraform_remote_state.
create or replace function kl_internal.follow_secrets(
    p_version   kl_internal.state_versions,
    p_opened    bigint[],
    p_shared    bigint[],
    p_is_native boolean
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := p_version.state_id;
begin
    if p_shared is not null then
        perform kl_internal.find_upstreams(v_state_id, p_shared);
    end if;
    if exists (select from kl_internal.upstreams as u where u.state_id = v_state_id) then
        perform kl_internal.record_known_objects(p_version, p_opened, p_is_native);
        perform kl_internal.mark_secrets(v_state_id, p_opened);
    end if;
    perform kl_internal.confirm_fields(v_state_id, p_opened);
    if p_shared is not null then
        perform kl_internal.learn_outputs(v_state_id, p_shared);
    end if;
end;
$$;

-- New marks of configuration paths also apply to the objects that are already stored there.
create or replace function kl_internal.follow_marks(p_state_id uuid, p_paths text[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_has_fields constant boolean := exists (
        select from kl_internal.output_secrets as k
        where k.state_id = p_state_id and not k.is_secret
    );
    v_ids        constant bigint[] := array(
        select o.id
        from (select distinct unnest(p_paths)) as p (path)
        cross join lateral (
            select b.digest
            from kl_internal.blocks as b
            where b.state_id = p_state_id and b.config_path = p.path
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as b
        cross join lateral (
            select o.id
            from kl_internal.objects as o
            where o.state_id = p_state_id and o.block = b.digest
            offset 0
        ) as o
        where v_has_fields or starts_with(p.path, E'output\x02')
    );
begin
    if v_ids <> '{}' then
        perform kl_internal.learn_outputs(p_state_id, v_ids);
        perform kl_internal.confirm_fields(p_state_id, v_ids);
    end if;
end;
$$;

-- A new schema also applies to stored objects. p_state_id: null if it applies to all states.
create or replace function kl_internal.follow_schemas(p_state_id uuid, p_schemas jsonb)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.confirm_fields(s.id, array(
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

-- Whether an object may be an output or a terraform_remote_state. Inlined.
create or replace function kl_internal.is_shared(p_address text)
returns boolean
language sql immutable parallel safe
as $$
    select pg_catalog.starts_with(p_address, 'output.')
        or pg_catalog.strpos(p_address, 'data.terraform_remote_state.') > 0;
$$;

-- Store the strings of the marked outputs among these objects, and of clashing outputs.
create or replace function kl_internal.learn_outputs(p_state_id uuid, p_ids bigint[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set jit = off
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_since_no   constant bigint := (
        select min(o.opened_no) from kl_internal.marked_outputs(p_state_id, p_ids) as o
    );
    v_secrets    text[];
    v_strings    text;
    v_has_fields boolean;
begin
    if v_since_no is null then
        return;
    end if;
    perform kl_internal.lock_secrets(p_state_id);
    with added as (
        insert into kl_internal.output_secrets as k (state_id, digest, output, value, is_secret)
        select
            p_state_id, kl_internal.text_digest(o.name || E'\n' || s.value), o.name, s.value,
            bool_or(s.is_secret)
        from kl_internal.marked_outputs(p_state_id, p_ids) as o
        cross join lateral kl_internal.long_strings(o.name, o.value) as s
        group by o.name, s.value
        on conflict (state_id, digest) do update set is_secret = true
        where excluded.is_secret and not k.is_secret
        returning k.is_secret, k.value
    )
    select
        array_agg(a.value) filter (where a.is_secret), string_agg(a.value, E'\n'),
        bool_or(not a.is_secret)
    into v_secrets, v_strings, v_has_fields
    from added as a;
    if v_has_fields is null then  -- nothing is new
        return;
    end if;
    -- A reader that uses the new strings can also take any upstream's secrets out of them.
    perform kl_internal.mark_in_readers(p_state_id, v_secrets || (
        select array_agg(k.value)
        from kl_internal.output_secrets as k
        where k.state_id = any (array(
            select distinct o.upstream_id
            from kl_internal.readers as r
            join kl_internal.readers as o on o.reader_id = r.reader_id
            where r.upstream_id = p_state_id
        )) and k.is_secret and k.value not in (select unnest(v_secrets))
            and kl_internal.may_contain(v_strings, k.value)
    ));
    perform kl_internal.confirm_fields(p_state_id, array(
        select o.id
        from kl_internal.objects as o
        where v_has_fields and o.state_id = p_state_id and o.closed_no is null
        union all
        select o.id
        from kl_internal.objects as o
        where v_has_fields and o.state_id = p_state_id and o.closed_no >= v_since_no
    ), p_own_secrets => true);
end;
$$;

-- Those objects that are outputs with a mark, and the sensitive outputs that slices keep. Inlined.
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
    select o.name, kl_internal.projected(o.body) -> 'value', coalesce(c.serial_no, 0)
    from kl_internal.slices as c
    cross join unnest(c.clashing, c.clashing_bodies) as o (name, body)
    where c.state_id = p_state_id and kl_internal.projected(o.body) @> '{"sensitive": true}';
$$;

-- The strings of a sensitive value that are long enough to search for, including those in nested
-- JSON. is_secret: the string is the whole value, or is named like a secret.
create or replace function kl_internal.long_strings(p_name text, p_value jsonb)
returns table (value text, is_secret boolean)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive fields (name, value) as (
        select p_name, p_value
        union all
        select case
            when jsonb_typeof(e.value) = 'string' and f.name ~* '(password|secret|token|key)s$'
                then f.name  -- a map of secrets, such as one for each user
            else coalesce(e.key, f.name)
        end, e.value
        from fields as f
        cross join lateral kl_internal.members(kl_internal.decoded(f.value)) as e
    )
    select kl_internal.trimmed(f.value #>> '{}'), f.value = p_value or (
        f.name ~* (
            'passw|passphrase|pass$|pwd?$|secret|token|credential$|connection.?string|^keys?$'
            '|(api|access|account|encryption|master|primary|private|secondary|shared|signing).?key'
        )
        and f.name !~* '(arn|id|name|version|type|url|uri|endpoint|path|file)s?$'
    )
    from fields as f
    where jsonb_typeof(f.value) = 'string' and length(f.value #>> '{}') >= 8
        and f.value <> '"(scrubbed)"';
$$;

-- As after trimspace, unless fewer than 8 characters would remain. Inlined.
create or replace function kl_internal.trimmed(p_text text)
returns text
language sql immutable
as $$
    select coalesce(pg_catalog.substring(p_text, '\S.{6,}\S'), p_text);
$$;

-- The object or array that a string encodes as JSON. Any other value is returned as it is.
create or replace function kl_internal.decoded(p_value jsonb)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if jsonb_typeof(p_value) = 'string' and p_value #>> '{}' ~ '^\s*[[{]' then
        return kl_internal.projected((p_value #>> '{}')::json);
    end if;
    return p_value;
exception
    when data_exception or program_limit_exceeded then
        return p_value;
end;
$$;

-- A candidate is a secret if it contains a value that one of these objects marks, or a secret.
-- A region beside a password is not, or it would hide every ARN.
-- p_own_secrets: compare with this state's secrets too, not only with those of its upstreams.
create or replace function kl_internal.confirm_fields(
    p_state_id    uuid,
    p_ids         bigint[],
    p_own_secrets boolean default false
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_fields constant text := (
        select string_agg(k.value, E'\n')
        from kl_internal.output_secrets as k
        where k.state_id = p_state_id and not k.is_secret
    );
    v_marked text[];
    v_found  text[];
begin
    if v_fields is null then
        return;
    end if;
    perform kl_internal.lock_upstreams(p_state_id);
    select array_agg(m.value) into v_marked
    from (
        select kl_internal.marked_strings(p_state_id, p_ids)
        union
        select k.value
        from kl_internal.output_secrets as k
        where p_own_secrets and k.state_id = p_state_id and k.is_secret
        union
        select s.value
        from kl_internal.upstream_secrets as s
        where s.reader_id = p_state_id and s.is_used
    ) as m (value)
    where strpos(v_fields, m.value) > 0;
    if v_marked is null then
        return;
    end if;
    perform kl_internal.lock_secrets(p_state_id);
    with confirmed as (
        update kl_internal.output_secrets as k
        set is_secret = true
        where k.state_id = p_state_id and not k.is_secret and exists (
            select from unnest(v_marked) as m (value) where strpos(k.value, m.value) > 0
        )
        returning k.value
    )
    select array_agg(c.value) into v_found from confirmed as c;
    perform kl_internal.mark_in_readers(p_state_id, v_found);
end;
$$;

-- Mark new secrets of a state in all states that read it. The caller has called lock_secrets.
create or replace function kl_internal.mark_in_readers(p_state_id uuid, p_secrets text[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_secrets is not null then
        perform kl_internal.mark_secrets(r.id, p_values => p_secrets)
        from (
            select distinct r.reader_id as id
            from kl_internal.readers as r
            where r.upstream_id = p_state_id
            order by 1
        ) as r;
    end if;
end;
$$;

-- The strings of 8 or more characters that marks or schemas hide in resource objects.
create or replace function kl_internal.marked_strings(p_state_id uuid, p_ids bigint[])
returns setof text
language sql stable
set search_path = pg_catalog, pg_temp
set jit = off
as $$
    select s.value
    from (
        select o.id
        from unnest(p_ids) as i (id)
        cross join lateral kl_internal.object_of(p_state_id, i.id) as o
        cross join lateral kl_internal.block_of(p_state_id, o.block) as b
        where b.type not in ('', 'terraform_remote_state') and (
            kl_internal.known_secrets() ? b.type or exists (
                select
                from kl_internal.sensitive_marks as m
                where m.state_id = p_state_id and m.config_path = b.config_path
                offset 0
            ) or exists (
                select from kl_internal.resource_schemas as r
                where r.type = b.type and r.marks <> '[]'
                union all
                select from kl_internal.state_schemas as r
                where r.state_id = p_state_id and r.type = b.type and r.marks <> '[]'
            )
        )
        offset 0  -- parse no other objects
    ) as o
    cross join lateral (
        select c.type, c.marks, c.schema_marks, (
            -- Views mask a dynamic value as a whole. Here, only its marked part counts.
            select jsonb_object_agg(a.key, case
                when kl_internal.is_dynamic(a.value) then a.value -> 'value' else a.value
            end)
            from jsonb_each(jsonb_path_query_first(
                c.document, 'strict $.attributes ? (@.type() == "object")', silent => true
            )) as a
        ) as clear
        from kl_internal.contents as c
        where c.state_id = p_state_id and c.id = o.id
        offset 0
    ) as c
    cross join lateral kl_internal.hidden_values(c.clear, kl_internal.masked_attributes(
        jsonb_build_object('attributes', c.clear), c.type, false, c.marks, c.schema_marks
    )) as h (value)
    cross join lateral (
        select kl_internal.trimmed(h.value #>> '{}') where length(h.value #>> '{}') >= 8
        union all
        select j.value
        from kl_internal.long_strings('', h.value) as j
        where h.value #>> '{}' ~ '^\s*[[{]' and j.is_secret
    ) as s (value);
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

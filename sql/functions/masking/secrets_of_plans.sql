-- A plan can copy a secret from another state's outputs without a mark. These functions collect
-- such secrets, and find their copies, for mask_plans.sql.

-- Return the secrets in the outputs of every upstream that the state has read so far, or that
-- p_plan reads. p_origin is the location from which the state was imported, if any.
create or replace function kl_internal.secrets_read_by_plan(
    p_state_id uuid,
    p_origin   text,
    p_plan     jsonb
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select s.value from kl_internal.upstream_secrets as s where s.reader_id = p_state_id
        union
        select k.value
        from kl_internal.states_read_by_plan(p_origin, p_plan) as s (id)
        join kl_internal.output_secrets as k on k.state_id = s.id and k.is_secret
    ) || kl_internal.planned_secrets(null, p_plan -> 'upstream_outputs');
$$;

-- The IDs of the states that the terraform_remote_state blocks of a plan read. p_origin is the
-- location from which the plan's state was imported, and resolves relative paths. Inlined.
create or replace function kl_internal.states_read_by_plan(p_origin text, p_plan jsonb)
returns setof uuid
language sql stable
as $$
    select state.id
    from jsonb_array_elements(p_plan -> 'reads') as remote (attributes)
    cross join kl_internal.read_state_url(remote.attributes #>> '{config,address}') as url (name)
    cross join kl_internal.read_location(
        jsonb_build_object('attributes', remote.attributes), p_origin
    ) as location (origin)
    cross join lateral (
        select named.id
        from kl_internal.states as named
        where named.name = kl.unqualified_name(url.name)
        union
        select known.state_id
        from kl_internal.state_locations as known
        where known.location = location.origin
    ) as state;
$$;

-- Return the possible secrets in planned outputs that are or were sensitive: their strings of 8 or
-- more characters. Which strings really are secrets is known only after the apply, so all count,
-- with one exception. A string is omitted if the table output_secrets has it only as a non-secret,
-- and it is neither a whole output nor named like a secret (long_strings).
create or replace function kl_internal.planned_secrets(p_state_id uuid, p_outputs jsonb)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array_agg(s.value)
    from jsonb_to_recordset(p_outputs) as o (name text, value jsonb, is_sensitive boolean)
    cross join lateral kl_internal.long_strings(o.name, o.value) as s
    where (o.is_sensitive or exists (
        select from kl_internal.sensitive_marks as m
        where m.state_id = p_state_id
            and m.config_path = kl_internal.address_path('output.' || o.name)
    )) and (s.is_secret or s.value not in (
        select k.value
        from kl_internal.output_secrets as k
        group by k.value
        having not bool_or(k.is_secret)
    ));
$$;

-- Return a JSON array of marks: the paths of the strings in p_attributes that contain a secret.
-- p_forms has the secrets in their plain and escaped spellings (see secret_forms).
create or replace function kl_internal.marks_of_secrets(p_attributes jsonb, p_forms text[])
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_text  constant text := p_attributes::text;
    v_found constant text[] := array(
        select f.form
        from unnest(p_forms) as f (form)
        where strpos(v_text, kl_internal.json_escaped(f.form)) > 0
    );
begin
    if v_found = '{}' then
        return '[]';
    end if;
    return coalesce(jsonb_agg(distinct s.path), '[]')
    from kl_internal.strings_like('{%}', p_attributes) as s
    join unnest(v_found) as f (form) on strpos(s.value, f.form) > 0;
end;
$$;

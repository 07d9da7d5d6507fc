-- The index of the identifiers in all objects. identifiers_in.sql defines an identifier, and
-- find_identifiers.sql extracts those of one object.

create or replace view kl.resource_identifiers
with (security_barrier)
as
select found.* from kl_internal.local_identifiers as found;

comment on view kl.resource_identifiers is
'One row for each ID, ARN or resource path in the attributes of a resource, even if no state manages
the object that it identifies.

Masked values, deposed objects and terraform_remote_state are left out.';
comment on column kl.resource_identifiers.identifier is
'Indexed for equality. Azure IDs are in lower case, and Google links start at projects/. An
identifier in a hidden word appears as "hidden:" and a digest.';
comment on column kl.resource_identifiers.role is
'own: it identifies this object. policy: this object is the only policy that the identified object
can have, such as an SNS topic''s policy. mention: any other occurrence, including the parents with
which an Azure object''s ID begins.';

-- The rows of kl.resource_identifiers that are in this database.
create or replace view kl_internal.local_identifiers as
select c.state_id, c.state_name, c.address, c.mode, c.type, i.identifier, i.attribute, i.role
from kl_internal.cached_resources as c
join kl_internal.identifier_cache as i on i.state_id = c.state_id and i.id = c.id
where i.identifier is not null
union all
select
    c.state_id, c.state_name, c.address, c.mode, c.type, f.identifier collate "C", f.attribute,
    f.role
from (
    select
        c.state_id, c.state_name, c.address, c.mode, c.type, c.deposed, c.attributes,
        c.hidden_identifiers
    from kl_internal.cached_resources as c
    join kl_internal.identifier_cache as i on i.state_id = c.state_id and i.id = c.id
    where i.identifier is null
    union all
    select
        c.state_id, c.state_name, c.address, c.mode, c.type, c.deposed, c.attributes,
        c.hidden_identifiers
    from kl_internal.uncached_resources as c
) as c
-- Extract the identifiers of the objects that kl_internal.identifier_cache does not cover yet. This
-- is slow. A view has no parameters, so identifier_occurrences passes the wanted identifiers in the
-- setting kl.searched, and objects that contain none of them are skipped.
cross join lateral (
    select f.identifier, f.attribute, f.role
    from kl_internal.find_identifiers(
        c.mode, c.type, c.deposed, c.attributes, c.hidden_identifiers
    ) as f
    where c.hidden_identifiers is not null or kl_internal.may_mention(
        c.attributes, (select nullif(current_setting('kl.searched', true), '')::text[])
    )
    offset 0  -- keeps the filter from running on states that the caller may not see
) as f;

-- A fast prefilter: return false if the attributes contain none of the strings p_forms, which are
-- identifiers as kl_internal.searched_forms returns them. Return true if p_forms is null.
-- p_attributes must be masked, so that the duration of a search cannot confirm a guessed secret.
create or replace function kl_internal.may_mention(p_attributes jsonb, p_forms text[])
returns boolean
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_text text;
    v_form text;
begin
    if p_forms is null then
        return true;
    end if;
    v_text := lower(p_attributes::text collate "C");
    foreach v_form in array p_forms loop
        if strpos(v_text, v_form) > 0 then
            return true;
        end if;
    end loop;
    return false;
end;
$$;

-- Identifiers as they occur in the JSON text of attributes, in lower case. Null for more than 500,
-- which turns off may_mention: searching for each would be slower than calling find_identifiers.
create or replace function kl_internal.searched_forms(p_identifiers text[])
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array_agg(lower(kl_internal.json_escaped(searched.part) collate "C"))
    from unnest(p_identifiers) as i (identifier)
    -- The unique ID of a Helm release joins three attributes, so search only for the last.
    cross join regexp_replace(i.identifier, '^[^/:]+/[^/]+/(?=\d+$)', '') as searched (part)
    where cardinality(p_identifiers) <= 500;
$$;

-- Find the imported states that a backend configuration refers to, by comparing locations:
--
-- 1. backend_location turns a configuration into a location: s3://BUCKET/KEY, gs://BUCKET/KEY,
--    azurerm://ACCOUNT/CONTAINER/KEY, tfe://HOST/ORGANIZATION/WORKSPACE,
--    gitlab://HOST/PROJECT/NAME, or an absolute path.
-- 2. origin_locations turns an origin, the URL or path of an import, into the locations that it
--    stands for. A local file has several, because any directory in its path may be a copy of a
--    bucket: /tmp/acme/app.tfstate also stands for s3://acme/app.tfstate, among others.
--    A state in GitLab has two: with the path of its project, and with the ID.
--
-- A configuration matches a state if its location is one of the state's locations. If a
-- terraform_remote_state matches several states, the secrets of all of them are masked in the
-- outputs that it has read. kl.backend_states and kl.imports_at return a state that came from a
-- local copy only if no matching state came from the backend itself.
--
-- Terraform 1.5 stores the S3 key a//b or a/./b as a/b, and other clients may take it literally. So
-- backend_location and origin_locations normalize the key with clean_path.

create or replace function kl.backend_states(p_backend text, p_config jsonb)
returns table (name text, origin text, workspace text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    -- To save work, consider only the origins that contain the last segment of the key or prefix.
    -- The origin of every Terraform workspace contains that segment.
    v_hint constant text := substring(
        kl_internal.clean_path(coalesce(p_config ->> 'key', p_config ->> 'prefix', '')), '[^/]*$'
    );
begin
    return query
    select imported.name, imported.origin, candidate.workspace
    from kl_internal.imports_containing(v_hint) as imported
    cross join lateral (
        -- Try each piece of the origin that could be the workspace's name. It is a directory for
        -- s3, the file for gcs, and a suffix for azurerm.
        select 'default'
        union select string_to_table(imported.origin, '/')
        union select substring(imported.origin, '([^/]+)\.tfstate$')
        union select substring(imported.origin, 'env:([^/]+)$')
    ) as candidate (workspace)
    where candidate.workspace not in ('', '.', '..')
        and kl_internal.backend_location(p_backend, p_config, candidate.workspace, null)
            = any (kl_internal.origin_locations(imported.origin))
        -- If the imported S3 key contains //, /./ or /../, the configured key must match it
        -- exactly.
        and (
            imported.origin !~ '^s3://.*/\.{0,2}/'
            or imported.origin = format('s3://%s/%s', p_config ->> 'bucket', p_config ->> 'key')
        )
    order by starts_with(imported.origin, '/')
    fetch first row with ties;
end;
$$;

comment on function kl.backend_states(text, jsonb) is
'List the imported states that a configuration of the s3, gcs or azurerm backend names, each with
its Terraform workspace.

p_config: the arguments of the backend, such as {"bucket": "acme", "prefix": "app"}. If none of
these states came from the bucket itself, an imported file matches if its path ends in BUCKET/KEY,
or in ACCOUNT/CONTAINER/KEY for Azure.
Raises: KL101, KL102.
Tags: private.';

create or replace function kl.imports_at(p_location text)
returns table (name text, origin text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_location constant text := (kl_internal.origin_locations(p_location))[1];
begin
    return query
    select imported.name, imported.origin
    from kl_internal.imports_containing(substring(v_location, '[^/]*$')) as imported
    where v_location = any (kl_internal.origin_locations(imported.origin))
    order by starts_with(imported.origin, '/')
    fetch first row with ties;
end;
$$;

comment on function kl.imports_at(text) is
'List the states that were imported from one object or file, by the rule of kl.backend_states.

p_location: s3://BUCKET/KEY, gs://BUCKET/KEY, the URL of an Azure blob,
tfe://HOST/ORGANIZATION/WORKSPACE, gitlab://HOST/PROJECT/NAME, or an absolute path.
Raises: KL101, KL102.
Tags: private.';

-- The visible imports of all databases whose origin contains a string. Raises: KL101, KL102.
create or replace function kl_internal.imports_containing(p_text text)
returns table (name text, origin text)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- after a first import, the statistics still expect few states
as $$
begin
    perform kl_internal.require_permission('state:read');
    return query
    select state.short_name, source.origin
    from kl.state_sources as source
    join kl_internal.secured_states as state on state.state_id = source.state_id
    where strpos(source.origin, p_text) > 0;
end;
$$;

-- The location at which a backend stores the state of a Terraform workspace, or null if unknown.
-- p_directory: the root module's directory, with a final slash, for resolving a relative path.
create or replace function kl_internal.backend_location(
    p_backend   text,
    p_config    jsonb,
    p_workspace text,
    p_directory text
)
returns text
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_is_default constant boolean := p_workspace = 'default';
    v_bucket     constant text := p_config ->> 'bucket';
    v_key        constant text := p_config ->> 'key';
    v_path       text;
begin
    if p_backend = 's3' and v_is_default then
        return 's3://' || v_bucket || kl_internal.clean_path(v_key);
    elsif p_backend = 's3' then
        v_path := coalesce(p_config ->> 'workspace_key_prefix', 'env:') || '/' || p_workspace;
        return 's3://' || v_bucket || kl_internal.clean_path(v_path || '/' || v_key);
    elsif p_backend = 'gcs' then
        v_path := coalesce(p_config ->> 'prefix', '') || '/' || p_workspace || '.tfstate';
        return 'gs://' || v_bucket || kl_internal.clean_path(v_path);
    elsif p_backend = 'azurerm' then
        return 'azurerm://' || (p_config ->> 'storage_account_name') || '/'
            || (p_config ->> 'container_name') || '/' || v_key
            || case when v_is_default then '' else 'env:' || p_workspace end;
    elsif p_backend in ('remote', 'cloud') then
        return kl_internal.workspace_location(p_config, p_workspace);
    elsif p_backend = 'http' and v_is_default then
        return kl_internal.gitlab_location(p_config ->> 'address');
    elsif p_backend = 'local' then
        v_path := case
            when v_is_default then coalesce(p_config ->> 'path', 'terraform.tfstate')
            else coalesce(p_config ->> 'workspace_dir', 'terraform.tfstate.d') || '/'
                || p_workspace || '/terraform.tfstate'
        end;
        return kl_internal.clean_path(
            case when starts_with(v_path, '/') then v_path else p_directory || v_path end
        );
    end if;
    return null;
end;
$$;

-- The location of the HCP Terraform workspace that a configuration names. It is in lower case, so
-- that a terraform_remote_state with other capitalization still matches, and the secrets that it
-- reads are masked.
create or replace function kl_internal.workspace_location(p_config jsonb, p_workspace text)
returns text
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_block  constant jsonb := coalesce(p_config #> '{workspaces,0}', p_config -> 'workspaces');
    v_prefix constant text := coalesce(v_block ->> 'prefix', '');
    v_host   constant text := coalesce(nullif(p_config ->> 'hostname', ''), 'app.terraform.io');
    v_name   text := nullif(v_block ->> 'name', '');
begin
    if v_name is null and p_workspace <> 'default' then
        -- Terraform does not add the prefix to a name that already has it.
        v_name := case
            when starts_with(p_workspace, v_prefix) then p_workspace else v_prefix || p_workspace
        end;
    end if;
    return lower(
        'tfe://' || regexp_replace(v_host, ':443$', '') || '/' || (p_config ->> 'organization')
        || '/' || v_name
    );
end;
$$;

-- The gitlab:// location for the address of an http backend, or null if it is not a GitLab address.
create or replace function kl_internal.gitlab_location(p_address text)
returns text
language sql immutable strict parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select 'gitlab://' || lower(regexp_replace(address.part[1], ':443$', ''))
        || '/' || lower(kl_internal.percent_decoded(address.part[2]))
        || '/' || kl_internal.percent_decoded(address.part[3])
    from regexp_match(
        p_address,
        '^https?://(?:[^/]*@)?([^/@]+)/api/v4/projects/([^/]+)/terraform/state/([^/?#]+)'
    ) as address (part);
$$;

-- The locations that an origin stands for. The first is the origin itself, written as a location.
create or replace function kl_internal.origin_locations(p_origin text)
returns text[]
language plpgsql immutable strict parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_parts   constant text[] := string_to_array(p_origin, '/');
    v_cleaned text;
    v_gitlab  text[];  -- the host, the project's path, its ID, and the state's name
begin
    if p_origin ~ '^https://[^/.]+\.([^/]*\.)?blob\.' then
        return array[regexp_replace(p_origin, '^https://([^/.]+)[^/]*', 'azurerm://\1')];
    elsif p_origin ~ '^https?://' then  -- Azure's emulator has the account in the path
        return array[regexp_replace(p_origin, '^https?://[^/]*/', 'azurerm://')];
    elsif starts_with(p_origin, 's3://') then
        v_cleaned := 's3://' || v_parts[3]
            || kl_internal.clean_path(array_to_string(v_parts[4:], '/'));
        return p_origin || array_remove(array[v_cleaned], p_origin);
    elsif starts_with(p_origin, 'tfe://') then
        return p_origin || array_remove(array[lower(p_origin)], p_origin);
    elsif p_origin ~ '^gitlab://[^/]+/.+/-/\d+/[^/]+$' then
        v_gitlab := regexp_match(p_origin, '^(gitlab://[^/]+/)(.+)/-/(\d+)(/[^/]+)$');
        return array[
            v_gitlab[1] || lower(v_gitlab[2]) || v_gitlab[4],
            v_gitlab[1] || v_gitlab[3] || v_gitlab[4]
        ];
    elsif not starts_with(p_origin, '/') then
        return array[p_origin];
    end if;
    return p_origin || array(
        select scheme.prefix || array_to_string(v_parts[bucket.position:], '/')
        from generate_series(2, cardinality(v_parts) - 1) as bucket (position)
        cross join unnest(array['s3://', 'gs://', 'azurerm://']) as scheme (prefix)
    );
end;
$$;

-- The location that a terraform_remote_state data source reads. p_origin is the origin of the state
-- that contains it. To resolve a relative path, the file p_origin is assumed to be in the root
-- module's directory.
create or replace function kl_internal.read_location(p_document jsonb, p_origin text)
returns text
language sql immutable parallel safe security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.backend_location(
        p_document #>> '{attributes,backend}',
        coalesce(p_document #> '{attributes,config,value}', p_document #> '{attributes,config}'),
        coalesce(nullif(p_document #>> '{attributes,workspace}', ''), 'default'),
        case
            when starts_with(p_origin, '/')
                then regexp_replace(p_origin, '(/terraform\.tfstate\.d/[^/]+)?/[^/]+$', '/')
        end
    );
$$;

-- Store the locations of an imported state, so that each write can quickly match states with the
-- terraform_remote_state data sources that read them.
create or replace function kl_internal.record_locations(p_state_id uuid, p_origin text)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    insert into kl_internal.state_locations (state_id, location)
    select p_state_id, known.location
    from unnest(kl_internal.origin_locations(p_origin)) as known (location)
    where octet_length(known.location) <= 2500  -- a longer value may not fit into an index row
    on conflict do nothing;
$$;

-- A path with a leading slash, and without empty, "." and ".." parts.
create or replace function kl_internal.clean_path(p_path text)
returns text
language plpgsql immutable strict parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_parts text[] := '{}';
    v_part  text;
begin
    foreach v_part in array string_to_array(p_path, '/') loop
        if v_part = '..' then
            v_parts := v_parts[:cardinality(v_parts) - 1];
        elsif v_part not in ('', '.') then
            v_parts := v_parts || v_part;
        end if;
    end loop;
    return '/' || array_to_string(v_parts, '/');
end;
$$;

create or replace function kl.configure_provider(
    p_state      text,
    p_provider   text,
    p_config     jsonb,
    out provider text,
    out is_used  boolean
)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
#variable_conflict use_column
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
    v_names    text[];
begin
    if (
        p_provider ~ 'provider\["[^"/]+/[^"/]+/[^"/]+"\]' and jsonb_typeof(p_config) = 'object'
    ) is not true then
        raise exception using
            errcode = 'KL001', detail = json_build_object('provider', p_provider),
            message = 'a provider configuration needs the full address of the provider, such as '
                'provider["registry.terraform.io/hashicorp/aws"], and a JSON object';
    end if;
    -- Find the addresses by which the state's resources name this provider, in either registry.
    v_names := array(
        select distinct coalesce(o.provider, b.provider)
        from kl_internal.blocks as b
        join kl_internal.objects as o
            on o.state_id = b.state_id and o.block = b.digest and o.closed_no is null
        where b.state_id = v_state_id and b.mode = 'managed'
            and kl_internal.common_name(coalesce(o.provider, b.provider))
                = kl_internal.common_name(p_provider)
    );
    is_used := v_names <> '{}';
    provider := coalesce(
        case when p_provider = any (v_names) then p_provider end, v_names[1], p_provider
    );
    delete from kl_internal.provider_configs as c
    where c.state_id = v_state_id and c.provider <> all (v_names)
        and kl_internal.common_name(c.provider) = kl_internal.common_name(p_provider);
    insert into kl_internal.provider_configs as c (state_id, provider, config, actor)
    values (v_state_id, configure_provider.provider, p_config, kl_internal.actor())
    on conflict (state_id, provider) do update
    set config = excluded.config, actor = excluded.actor, updated_at = now();
    perform kl_internal.record_event(
        v_state_id, 'configure_provider', json_build_object('provider', provider)
    );
end;
$$;

comment on function kl.configure_provider(text, text, jsonb) is
'Store the configuration of a provider for refreshes of a state.

p_provider: the full address. The registries of Terraform and OpenTofu are two names for one
provider, and the configuration is stored under the name that the state uses, returned in column
provider. is_used: whether the state has a resource of this provider. In p_config, {"env": "NAME"}
stands for the environment variable NAME of the process that runs the refresh.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: public.';

-- Return a provider's address with OpenTofu's registry replaced by Terraform's, so that both names
-- of one provider compare as equal. Inlined.
create or replace function kl_internal.common_name(p_provider text)
returns text
language sql immutable parallel safe
as $$
    select pg_catalog.replace(p_provider, 'registry.opentofu.org/', 'registry.terraform.io/');
$$;

-- Return the configuration that is stored for the address p_provider, or else the one for the same
-- provider in the other registry (Terraform's or OpenTofu's). No row if there is neither.
create or replace function kl_internal.find_config(p_state_id uuid, p_provider text)
returns setof kl_internal.provider_configs
language sql stable rows 1
as $$
    select c.*
    from kl_internal.provider_configs as c
    where c.state_id = p_state_id
        and kl_internal.common_name(c.provider) = kl_internal.common_name(p_provider)
    order by c.provider <> p_provider
    limit 1;
$$;

create or replace function kl.remove_provider_config(p_state text, p_provider text)
returns boolean
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
begin
    delete from kl_internal.provider_configs as c
    using kl_internal.find_config(v_state_id, p_provider) as f
    where c.state_id = v_state_id and c.provider = f.provider;
    if not found then
        return false;
    end if;
    perform kl_internal.record_event(
        v_state_id, 'remove_provider_config', json_build_object('provider', p_provider)
    );
    return true;
end;
$$;

comment on function kl.remove_provider_config(text, text) is
'Remove the stored configuration of a provider.

Returns whether a configuration was stored.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: public.';

create or replace function kl.provider_configs(p_state text, p_provider text default null)
returns table (provider text, config jsonb, actor text, updated_at timestamptz)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
begin
    return query
    select c.provider, c.config, c.actor, c.updated_at
    from kl_internal.provider_configs as c
    where c.state_id = v_state_id and (
        p_provider is null or c.provider = (
            select f.provider from kl_internal.find_config(v_state_id, p_provider) as f
        )
    )
    order by c.provider collate "C";
end;
$$;

comment on function kl.provider_configs(text, text) is
'List the stored provider configurations of a state.

p_provider: only the configuration that applies to this address. Configurations may hold secrets, so
this needs the permission to write the state.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: public.';

-- This view masks every value that is not known to be harmless. It does not use the provider's
-- schema, because providers do not mark all of their credentials as sensitive.
create or replace view kl.provider_configs
with (security_barrier)
as
select
    s.name as state_name, c.provider,
    substring(c.provider from 'provider\["([^"]+)"\]') as source,
    substring(c.provider from 'provider\["[^"]+"\]\.(.+)$') as alias,
    (
        select coalesce(jsonb_object_agg(a.key, case
            when jsonb_typeof(a.value) in ('null', 'boolean')
                or (
                    jsonb_typeof(a.value -> 'env') = 'string'
                    and a.value = jsonb_build_object('env', a.value -> 'env')
                )
                or (a.key in ('region', 'zone') and jsonb_typeof(a.value) = 'string')
                then a.value
            else '"(sensitive value)"'
        end), '{}')
        from jsonb_each(c.config) as a
    ) as config,
    c.actor, c.updated_at, s.id as state_id
from kl_internal.visible_states as s
join kl_internal.provider_configs as c on c.state_id = s.id;

comment on view kl.provider_configs is
'One row for each stored provider configuration, with secrets masked.

config shows region, zone, nulls, booleans and references to environment variables. All other values
are masked. The function kl.provider_configs returns them to callers who may write the state.';

-- The rule: a refresh stores nothing without evidence that each provider has read the right place.
-- Evidence is the provider's block, its stored configuration, or an object that has kept its
-- identifier (drift/place_evidence.sql). A provider without arguments has only one place. For
-- arguments that name no server, see unnamed_servers.sql.
--
-- Outside the root module, a provider without a stored configuration runs with an empty one, so
-- the environment chooses its account or server. There it may find an unchanged object of the same
-- name for each stored one, and the state would count as covered, and as free of drift.

-- Apply the rule to a refresh outside the root module. p_paths, p_gone, p_unread: as for
-- kl_internal.place_reads. p_returned: the removed objects to restore. p_configured: the providers
-- for which the client has the evidence. Raises: KL001.
create or replace function kl_internal.refuse_missing_evidence(
    p_run        kl_internal.refresh_runs,
    p_paths      kl_internal.paths,
    p_gone       bigint[],
    p_unread     bigint[],
    p_returned   bigint[],
    p_configured text[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_guessed  constant text[] := array(
        select unnest(kl_internal.guessed_providers(p_run, p_paths, p_returned))
        except
        select unnest(p_configured)
    );
    v_address  text;
    v_provider text;
begin
    if v_guessed = '{}' then
        return;
    end if;
    select min(read.address), read.provider into v_address, v_provider
    from kl_internal.place_reads(p_run, p_paths, p_gone, p_unread, p_returned) as read
    where read.provider = any (v_guessed)
    group by read.provider, read.slice
    having not bool_or(read.evidence = 'same')
    order by read.provider;
    if found then
        perform kl_internal.raise_wrong_place(v_address, v_provider, format(
            'no configuration is stored for %s, and no unique ID or ARN shows that it has read the'
            ' right account or server, so the refresh stored nothing and recorded no drift; run'
            ' kl refresh in the root module, or store the provider''s arguments from there:'
            ' kl provider configure -from .',
            v_provider
        ), p_reason => 'no_evidence');
    end if;
end;
$$;

-- The provider addresses of a refresh that take arguments, but have no stored configuration. A
-- refresh caches the schema of each provider before it reads an object.
create or replace function kl_internal.guessed_providers(
    p_run      kl_internal.refresh_runs,
    p_paths    kl_internal.paths,
    p_returned bigint[]
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with used as materialized (
        select distinct coalesce(object.provider, block.provider) as provider
        from kl_internal.objects_of_refresh(p_run, p_paths, p_returned) as object
        cross join lateral kl_internal.block_of(p_run.state_id, object.block) as block
        where block.mode = 'managed'
    )
    select coalesce(array_agg(used.provider), '{}')
    from used
    where kl_internal.needs_witness(used.provider)
        and not exists (select from kl_internal.find_config(p_run.state_id, used.provider))
        and exists (
            select
            from (
                select shared.source, shared.provider from kl_internal.provider_schemas as shared
                union all
                select own.source, own.schema
                from kl_internal.state_schemas as own
                where own.state_id = p_run.state_id and own.type = ''
            ) as cached (source, schema)
            where kl_internal.common_name(cached.source)
                    = kl_internal.provider_source(used.provider)
                and (
                    cached.schema @? '$.block.attributes[*]'
                    or cached.schema @? '$.block.block_types[*]'
                )
        );
$$;

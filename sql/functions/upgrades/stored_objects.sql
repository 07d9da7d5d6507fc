-- Backfill objects.abbreviated for the objects that were stored without it.
create or replace function kl_internal.abbreviate_stored()
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    update kl_internal.objects as o
    set abbreviated = kl_internal.projected(o.body)
    where o.abbreviated is null and kl_internal.is_large(o.body);
$$;

-- Link the terraform_remote_state data sources that were stored without a link to the imported
-- states that they read.
create or replace function kl_internal.link_stored_imports()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.record_locations(state.id, state.origin) from kl_internal.states as state;
    -- A recorded read of an S3 location may now match a state that was imported from a local copy,
    -- so mark the secrets of the reading state again.
    perform kl_internal.mark_secrets(reader.reader_id)
    from kl_internal.readers as reader
    join kl_internal.states as upstream on upstream.id = reader.upstream_id
    where starts_with(reader.upstream, 's3://') and reader.upstream <> upstream.origin
    group by reader.reader_id;

    perform kl_internal.find_upstreams(object.state_id, array_agg(object.id))
    from kl_internal.objects as object
    where strpos(object.address, 'data.terraform_remote_state.') > 0
    group by object.state_id;
end;
$$;

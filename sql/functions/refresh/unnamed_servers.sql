-- The rule: if the environment chooses a provider's server, a refresh stores its drift only if one
-- of its objects has kept its identifier (drift/place_evidence.sql). A provider block that leaves
-- the host to PGHOST does not say which server was read, and each may have a role of that name.
--
-- Such a refresh does not fail, because it would fail every night on the right server, too. It
-- records its findings, and leaves the drifted and the gone objects as they are stored. A plan then
-- starts from the right values, and the next refresh on the right server ends false findings.

-- The IDs of the objects that a refresh must leave as they are. p_providers: the addresses of the
-- providers whose server the environment has chosen. The other parameters are as for
-- kl_internal.place_reads.
create or replace function kl_internal.objects_without_place(
    p_run       kl_internal.refresh_runs,
    p_paths     kl_internal.paths,
    p_gone      bigint[],
    p_unread    bigint[],
    p_providers text[]
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    if p_providers = '{}' or p_gone = '{}' and not exists (
        select from kl_internal.staged_objects as staged where staged.xact = pg_current_xact_id()
    ) then
        return '{}';
    end if;
    return array(
        select unnest(array_agg(read.id))
        from kl_internal.place_reads(p_run, p_paths, p_gone, p_unread) as read
        where read.provider = any (p_providers)
        group by read.provider, read.slice
        having not bool_or(read.evidence = 'same')
    );
end;
$$;

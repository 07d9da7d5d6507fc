-- With another address or account, a provider reads other objects. kl refresh cannot tell whether
-- it has used the settings of a later plan, and neither can an apply by another client. So a
-- provider's settings have a *mark*: a receipt whose refreshed_no says that the objects, as stored
-- in that version, were read or written with these settings. A plan with a refresh must read the
-- objects that have changed since, whoever else has read them.

create or replace function kl.confirm_settings(
    p_state      text,
    p_digests    text[],
    p_version_no bigint,
    p_apply_id   uuid default null
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state      kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:write');
    v_version_no bigint := least(p_version_no, v_state.version_no);
begin
    perform kl_internal.require_release();
    -- Serialize with the other writers of this state's receipts, which all lock this row first.
    perform from kl_internal.receipt_keys as receipt_key
    where receipt_key.state_id = v_state.id
    for update;

    if p_apply_id is not null then
        v_version_no := least(v_state.version_no, (
            select min(version.version_no) - 1
            from kl_internal.changing_versions as version
            where version.state_id = v_state.id and version.version_no > p_version_no
                and version.run_id is distinct from p_apply_id::text
        ));
    end if;

    update kl_internal.receipts as receipt
    set refreshed_no = greatest(receipt.refreshed_no, v_version_no)
    where receipt.state_id = v_state.id and receipt.inputs = any (array(
        select mark.inputs from kl_internal.valid_marks(p_state, v_state.id, p_digests) as mark
    ));
end;
$$;

comment on function kl.confirm_settings(text, text[], bigint, uuid) is
'Record that a plan has refreshed the objects of some providers with their current settings.

p_digests: hashes of the settings, which kl.record_receipts has stored. p_version_no: the version
that was planned. p_apply_id: the run that has applied this plan. The confirmation then also covers
the writes of that run, up to the first change by another client.
Raises: KL001, KL101, KL102, KL201, KL206, KL309.
Tags: private, repeatable.';

create or replace function kl.confirmed_settings(p_state text, p_digests text[])
returns table (numbers bigint[], changed text[])
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:read');
begin
    return query
    select
        array_agg(mark.no order by mark.no), kl_internal.changed_since(v_state, mark.refreshed_no)
    from kl_internal.valid_marks(p_state, v_state.id, p_digests) as mark
    where mark.refreshed_no is not null
    group by mark.refreshed_no;
end;
$$;

comment on function kl.confirmed_settings(text, text[]) is
'List the provider settings that kl.confirm_settings has confirmed, with the objects that have
changed since.

Each row has the settings that were confirmed at one version. numbers: their positions in p_digests,
from 1. changed: the addresses of the objects that were written since, of any provider. The write of
a refresh counts only if it has found drift in that object.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- Return the marks that hold for the current state, each with its position in p_digests.
create or replace function kl_internal.valid_marks(p_state text, p_state_id uuid, p_digests text[])
returns table (no bigint, inputs bytea, refreshed_no bigint)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select given.no, mark.inputs, mark.refreshed_no
    from kl_internal.receipt_keys as receipt_key
    cross join unnest(p_digests) with ordinality as given (digest, no)
    cross join lateral (
        select receipt.inputs, receipt.refreshed_no
        from kl_internal.receipts as receipt
        where receipt.state_id = p_state_id
            and receipt.inputs = kl_internal.keyed_hash(receipt_key.key, given.digest)
        offset 0  -- prevents a join that reads all receipts of the state
    ) as mark
    where receipt_key.state_id = p_state_id and given.no not in (
        select unmatched.no from kl.unmatched_receipts(p_state, p_digests) as unmatched
    );
$$;

-- Return the addresses of the current objects that have changed after a version. Some providers
-- return a new ETag at every read, so a refresh changes only the objects in which it finds drift.
create or replace function kl_internal.changed_since(
    p_state      kl_internal.states,
    p_version_no bigint
)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- prevents a scan of all states' objects if the statistics lag
as $$
declare
    -- Pruning deletes the rows that show an earlier write, so every later row may hide one.
    v_is_pruned constant boolean := p_state.pruned_versions && int8range(p_version_no, null, '()');
begin
    return array(
        select distinct written.address
        from kl_internal.changing_versions as version
        cross join lateral (
            select object.address, object.path
            from kl_internal.objects as object
            where object.state_id = p_state.id and object.opened_no = version.version_no
            offset 0  -- prevents a join that reads the state's whole history
        ) as written
        where version.state_id = p_state.id and version.version_no > p_version_no
            and (version.source <> 'refresh' or v_is_pruned or exists (
                select
                from kl_internal.drift as finding
                where finding.state_id = p_state.id and finding.path = written.path
                    and finding.kind not in ('computed', 'normalized')
                    and (finding.settled_at is null or finding.settled_at >= version.created_at)
            ))
            and exists (select from kl_internal.open_object(p_state.id, written.path))
    );
end;
$$;

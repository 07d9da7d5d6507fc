create or replace function kl.match_root_receipts(
    p_states  text[],
    p_digests text[],
    p_refresh boolean default false
)
returns boolean[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
as $$
begin
    return array(
        with places as materialized (
            select n.state, p.environment_id, p.name
            from (select distinct unnest(p_states)) as n (state)
            cross join lateral kl_internal.find_place(n.state, 'state:read') as p
        )
        select exists (
            select
            from kl_internal.states as s
            join kl_internal.receipt_keys as k on k.state_id = s.id
            join kl_internal.receipts as r
                on r.state_id = s.id and r.inputs = kl_internal.keyed_hash(k.key, w.digest)
            where s.environment_id = p.environment_id and s.name = p.name and s.deleted_at is null
                and starts_with(r.address, 'root:') and r.expires_at > now()
                and case
                    when p_refresh is null then true
                    when not p_refresh then not r.has_drift
                    else kl_internal.is_root_read(s, r)
                end
        )
        from unnest(p_states, p_digests) with ordinality as w (state, digest, no)
        left join places as p on p.state = w.state
        order by w.no
    );
end;
$$;

comment on function kl.match_root_receipts(text[], text[], boolean) is
'Check for several root modules at once whether a receipt (cached result) records an empty plan for
their current inputs and state.

Returns one boolean for each state, in the given order. All states must be in one environment.
p_digests: for each state, a hash of the root module''s inputs and of the result of kl.state_heads.
kl.record_receipts stores these hashes, under an address that begins with "root:".
p_refresh: whether the caller''s plan refreshes. With true, a receipt counts only if every object of
the root module has been refreshed since its last write. With false, it counts only if its plan
found no drift. With null, neither condition is checked.
Raises: KL001, KL101, KL102, KL206, KL310.
Tags: private.';

-- Whether every object of a root module has been refreshed since its last write, by kl refresh or
-- by the plan of p_receipt. The slice is taken from the receipt's address, "root:SLICE:NUMBER".
create or replace function kl_internal.is_root_read(
    p_state   kl_internal.states,
    p_receipt kl_internal.receipts
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_receipt.refreshed_no = p_state.version_no then
        return true;
    end if;
    return not exists (
        select
        from kl_internal.unconfirmed_objects(
            p_state.id,
            (kl_internal.find_slice(p_state.id, split_part(p_receipt.address, ':', 2))).writes
        ) as unconfirmed
        where coalesce(p_receipt.refreshed_no, 0) < unconfirmed.needed_no
    );
end;
$$;

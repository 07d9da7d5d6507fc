create or replace function kl.accept_drift(
    p_state     text,
    p_addresses text[] default null,
    p_reason    text default null,
    p_older     boolean default false
)
returns bigint
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
    v_now      constant timestamptz := clock_timestamp();
    v_count    bigint;
begin
    if coalesce(trim(p_reason), '') = '' then
        raise exception using
            errcode = 'KL001', message = 'accepting drift needs a reason', detail = '{}';
    end if;
    with accepted as (
        update kl_internal.drift as finding
        set settled_by = 'accepted', settled_at = v_now, reason = p_reason,
            actor = kl_internal.actor(),
            -- End a computed or normalized finding for good, because it is harmless. The other
            -- kinds keep a null settled_no, so that later refreshes still compare with the accepted
            -- value and do not report it again.
            settled_no = case
                when finding.kind in ('computed', 'normalized') then finding.found_no
            end
        where finding.open_state = v_state_id and (finding.left_no is not null or not p_older)
            and case
                when p_addresses is null then p_older
                else kl_internal.covered_paths(v_state_id, p_addresses) @> finding.path
            end
        returning finding.path
    )
    select count(distinct accepted.path) into v_count from accepted;
    if v_count = 0 then
        raise exception using
            errcode = 'KL203',
            message = format(
                'state "%s" has no %sdrift%s', p_state, case when p_older then 'older ' end,
                ' at ' || array_to_string(p_addresses, ', ')
            ),
            detail = json_build_object('state', p_state, 'addresses', p_addresses);
    end if;
    perform kl_internal.record_event(
        v_state_id, 'accept_drift', json_build_object(
            'addresses', p_addresses, 'older', p_older, 'reason', p_reason
        )
    );
    return v_count;
end;
$$;

comment on function kl.accept_drift(text, text[], text, boolean) is
'Accept changes made outside Terraform, so that they are no longer listed as drift.

p_addresses: these addresses and everything below them. p_older: only drift that an apply has left
in place or only saved in the state; without p_addresses, all such drift. p_reason is kept in
kl.drift_history. Returns the number of objects accepted. Only the current value is accepted: a
change to another value is new drift.
Raises: KL001, KL101, KL102, KL201, KL203, KL206.
Tags: public.';

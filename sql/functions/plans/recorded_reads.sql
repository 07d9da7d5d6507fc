create or replace function kl.recorded_reads(p_states text[])
returns table (name text, reads json)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    with wanted as materialized (
        select w.no, w.state, s.id
        from unnest(p_states) with ordinality as w (state, no)
        cross join lateral kl_internal.find_place(w.state, 'state:read') as p
        left join kl_internal.states as s
            on s.environment_id = p.environment_id and s.name = p.name and s.deleted_at is null
    ),
    found as materialized (
        select
            r.state_id, json_object_agg(r.address, coalesce(t.short_name, r.reads_state)) as reads
        from kl.remote_state_reads as r
        left join kl_internal.secured_states as t on t.state_id = r.reads_state_id
        where r.state_id = any (array(select w.id from wanted as w)) and not r.reads_origin
        group by r.state_id
    )
    select w.state, coalesce(f.reads, '{}')
    from wanted as w
    left join found as f on f.state_id = w.id
    order by w.no;
end;
$$;

comment on function kl.recorded_reads(text[]) is
'List the upstream states that each given state reads, so that kl plan -recursive can order their
root modules.

Returns one row for each state, in the given order. All states must be in one environment. reads:
{ADDRESS: STATE} for the rows of kl.remote_state_reads that have a Kilolock URL. ADDRESS is a
terraform_remote_state data source, and STATE is the state that it reads.
Raises: KL001, KL101, KL102, KL206, KL310.
Tags: private.';

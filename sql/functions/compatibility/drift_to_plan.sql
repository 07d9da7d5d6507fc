-- These functions serve clients of release 0.10. Such a client makes one Terraform plan before its
-- refresh, starting from the values before the drift, and passes the plan to kl.commit_refresh. The
-- plan can end a finding that is adopted, which means that the configuration now sets the drifted
-- value. It cannot classify other findings.
create or replace function kl.drift_to_plan(p_state text, p_blocks jsonb, p_slice text default '')
returns table (address text, attributes jsonb)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:write')).id;
begin
    return query
    select object.address, kl_internal.plan_start(array(
        select finding
        from unnest(object.findings) as finding
        where finding.id = any (object.applied)
    ), object.shared, p_is_live => false)
    from kl_internal.objects_to_plan(v_state_id, p_slice, p_blocks) as object
    where object.applied <> '{}' and p_blocks ? kl_internal.without_keys(object.address);
end;
$$;

comment on function kl.drift_to_plan(text, jsonb, text) is
'An older form of kl.findings_to_plan: the objects whose drift the configuration may now match.

p_blocks: the arguments that each resource block sets, as for kl.commit_refresh. attributes: the
drifted arguments with their values before the drift. A deleted object is listed with empty
attributes, so that the plan can show whether its block still has that instance.
Nothing is masked, so this needs the permission to write.
Raises: KL001, KL101, KL102, KL201, KL205, KL206.';

-- End the findings that the configuration has adopted, according to the plan of a 0.10 client.
-- p_plan: {"objects": {ADDRESS: planned attributes}, "problems": {ADDRESS: why it was not
-- planned}}. The attributes are null if the configuration no longer has that instance.
create or replace function kl_internal.adopt_planned(
    p_origin kl_internal.reading_origin,
    p_slice  text,
    p_plan   jsonb
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.sort_object(
        p_origin, object.findings, array(select finding.id from unnest(object.findings) as finding),
        case
            when p_plan -> 'objects' ? object.address
                then jsonb_build_object('from_earlier', p_plan -> 'objects' -> object.address)
            else jsonb_build_object('problem', p_plan -> 'problems' -> object.address)
        end
    )
    from kl_internal.objects_to_plan(p_origin.state_id, p_slice) as object
    where p_plan -> 'objects' ? object.address or p_plan -> 'problems' ? object.address;
$$;

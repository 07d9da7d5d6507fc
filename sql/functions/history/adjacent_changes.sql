create or replace function kl.adjacent_changes(p_state text, p_version_no bigint)
returns table (previous_no bigint, next_no bigint)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set enable_sort = off  -- forces an index that has the order, whatever the row estimates
as $$
declare
    v_state constant kl_internal.states := kl_internal.find_state(p_state, 'state:view');
begin
    select save.version_no into previous_no
    from kl_internal.changing_versions as save
    where save.state_id = v_state.id and save.version_no < p_version_no and not save.pruned
        and kl_internal.ends_change(save.state_id, save.version_no, 'infinity')
    order by save.version_no desc
    limit 1;

    select save.version_no into next_no
    from kl_internal.changing_versions as save
    where save.state_id = v_state.id and save.version_no > p_version_no and not save.pruned
        and kl_internal.ends_change(save.state_id, save.version_no, 'infinity')
    order by save.version_no
    limit 1;
    return next;
end;
$$;

comment on function kl.adjacent_changes(text, bigint) is
'Find the changes of a state before and after a version, as kl.activity numbers them.

Pruned versions are skipped. A column is null if there is no such change.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts.';

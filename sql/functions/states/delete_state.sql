create or replace function kl.delete_state(p_state text)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(p_state);
begin
    perform kl_internal.require_free(v_state.id, '{(,)}', '', '');
    update kl_internal.states as s set deleted_at = clock_timestamp() where s.id = v_state.id;
    perform kl_internal.record_event(
        v_state.id, 'delete', json_build_object('version_no', v_state.version_no)
    );
end;
$$;

comment on function kl.delete_state(text) is
'Delete an unlocked state. Its name becomes available, and its history is kept.

Locks: state row. Raises: KL001, KL101, KL102, KL201, KL206, KL303.
Tags: public.';

-- The deleted states whose versions kl.prune_state has all pruned. They were removed on purpose and
-- permanently, so kl.incomplete_states does not report their history as missing. Views still list
-- their events and versions, but nothing else.
create or replace view kl_internal.purged_states as
select state.id
from kl_internal.states as state
where kl_internal.is_purged(state.pruned_versions, state.version_no);

-- One row for each deleted state, which describes the deletion as if it were one more version,
-- without objects. The history views use it as the version that ended the state's last objects.
create or replace view kl_internal.deletions as
select
    state.id as state_id, state.version_no + 1 as version_no,
    (
        select version.serial + 1
        from kl_internal.state_versions as version
        where version.state_id = state.id and version.version_no = state.version_no
    ) as serial,
    'delete' as source,
    coalesce((
        select event.actor
        from kl_internal.events as event
        where event.state_id = state.id and event.kind = 'delete'
        order by event.id desc
        limit 1
    ), 'unknown') as actor
from kl_internal.states as state
where state.deleted_at is not null;

create or replace view kl.cache_progress
with (security_barrier)
as
select
    state.id as state_id, state.name as state_name, version.object_count as objects,
    case
        when queued.is_whole_state then 0
        -- The queue also lists removed objects and outputs, and may list an object twice.
        else greatest(0, version.object_count - coalesce(queued.objects, 0))
    end as cached_objects,
    queued.state_id is null
        and state.id not in (select backlog.state_id from kl_internal.change_backlog as backlog)
        and state.id not in (select ready.id from kl_internal.summarizable_states as ready)
        as is_complete
from kl_internal.visible_states as state
join kl_internal.state_versions as version
    on version.state_id = state.id and version.version_no = state.version_no
left join (
    select
        batch.state_id, bool_or(batch.object_ids is null) as is_whole_state,
        sum(cardinality(batch.object_ids)) as objects
    from kl_internal.cache_backlog as batch
    group by batch.state_id
) as queued on queued.state_id = state.id;

comment on view kl.cache_progress is
'One row for each state, with the progress of its query cache.

kld serve rebuilds that cache after an upgrade, a restore, a large write or a new provider schema.
Until then, queries return correct results, but are slow.';
comment on column kl.cache_progress.cached_objects is
'A lower bound on the current objects that a query need not mask itself.';
comment on column kl.cache_progress.is_complete is
'The state''s history and references are cached, too.';

-- A deleted state stays in the history views, and the next state of its name or source often has
-- the same secrets. So share_marks also gives the marks of that state to the deleted one.
create or replace view kl_internal.deleted_namesakes as
select later.id as state_id, deleted.id as deleted_id
from kl_internal.states as later
join kl_internal.states as deleted on deleted.name = later.name or deleted.origin = later.origin
where deleted.environment_id = later.environment_id
    and deleted.deleted_at < coalesce(later.deleted_at, 'infinity')
    and exists (select from kl_internal.blocks as block where block.state_id = deleted.id);

-- Share the marks that earlier releases have stored.
create or replace function kl_internal.mark_stored_namesakes()
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.share_marks(mark.state_id, array_agg(mark.config_path))
    from kl_internal.sensitive_marks as mark
    where mark.state_id in (select namesake.state_id from kl_internal.deleted_namesakes as namesake)
    group by mark.state_id;
$$;

-- Pair each state with its namesakes: the states deleted earlier that had the same name, or were
-- imported from the same location. A deleted state stays in the history views, and often has the
-- same secrets as its successor. So share_marks copies the successor's sensitive marks to it.
create or replace view kl_internal.deleted_namesakes as
select later.id as state_id, deleted.id as deleted_id
from kl_internal.states as later
join kl_internal.states as deleted on deleted.name = later.name or deleted.origin = later.origin
where deleted.environment_id = later.environment_id
    and deleted.deleted_at < coalesce(later.deleted_at, 'infinity')
    and exists (select from kl_internal.blocks as block where block.state_id = deleted.id);

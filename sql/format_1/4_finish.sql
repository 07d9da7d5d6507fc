-- Step 4, with all versions written: copy what refers to them, and drop the old schemas.

insert into kl_internal.version_tags (state_id, tag, version_no, actor, principal, created_at)
select t.state_id, t.name, t.version_no, coalesce(t.actor, t.principal), t.principal, t.created_at
from kl_format_1.version_tags as t;

update kl_internal.drift as d
set settled_at = v.created_at
from kl_internal.state_versions as v
where v.state_id = d.state_id and v.version_no = d.settled_no and d.settled_by <> 'accepted';

update kl_internal.drift set is_announced = true;

select kl_internal.record_event(
    w.state_id, 'upgrade_warning', json_build_object('message', w.message)
)
from kl_format_1.warnings as w;

drop schema kl_format_1, kl_gist cascade;

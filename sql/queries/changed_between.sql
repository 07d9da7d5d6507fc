-- What changed in all states between two dates?
-- Set the dates in the condition. changes: attributes that differ, with secrets masked.
select created_at, state_name, actor, change, address, changes, action, previous_address
from kl.resource_changes
where action is not null
    and created_at >= date_trunc('day', now()) - interval '1 day' and created_at < now()
order by state_name, version_no, path collate "C";

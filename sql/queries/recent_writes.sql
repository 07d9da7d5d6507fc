-- Who changed how much in the last seven days?
-- One row for each apply, import or other change. The numbers count resource objects.
select created_at, state_name, version_no, source, author, added, changed, removed
from kl.activity
where created_at >= now() - interval '7 days' and state_deleted_at is null
order by created_at desc, state_name
limit 100;

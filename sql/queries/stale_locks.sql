-- Which locks are older than an hour?
-- If the holder is gone, release the lock with "kl unlock".
select
    l.state_name,
    l.kind,
    l.who,
    l.operation,
    l.lock_id,
    l.acquired_at,
    date_trunc('second', now() - l.acquired_at) as age
from kl.state_locks as l
where l.acquired_at < now() - interval '1 hour'
    and l.reason is null  -- a lock of "kl lock" is meant to last
order by l.acquired_at;

-- Which pull requests and branches last changed the live objects?
-- One row for each, newest first. Look for those that were closed without a merge.
select
    run.state_name,
    run.pull_request,
    run.branch,
    max(run.started_at) as applied_at,
    array_agg(distinct run.actor) as actors,
    bool_or(run.has_uncommitted_edits) as has_uncommitted_edits,
    count(*) as objects,
    (array_agg(object.address order by object.address))[:10] as first_addresses,
    run.pull_request_url
from kl.resource_runs as object
join kl.apply_runs as run on run.state_id = object.state_id and run.apply_id = object.apply_id
where run.pull_request is not null or run.branch is not null
group by run.state_id, run.state_name, run.pull_request, run.pull_request_url, run.branch
order by applied_at desc, run.state_name;

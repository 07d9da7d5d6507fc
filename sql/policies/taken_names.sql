-- No two objects have the same name in one account and region. AWS would refuse the second one
-- during the apply, or silently let both states share one object.
--
-- Limits:
-- - A sensitive or unknown name passes, with a notice.
-- - If the account is unknown, as in a new state, the same name in any account is reported.
with named as materialized (
    select
        r.state_name, r.address, r.type, r.account, r.region,
        case r.type
            when 'aws_iam_role' then lower(r.properties ->> 'name')
            when 'aws_cloudwatch_event_rule'
            then (r.properties ->> 'event_bus_name') || '/' || (r.properties ->> 'name')
            else r.properties ->> 'name'
        end as name
    from kl.planned_resources as r
    -- A name that is unknown until the apply usually has a random part. Delete the condition on
    -- unknown_paths to stop such a plan.
    where r.deposed_key is null and not 'name' = any (r.unknown_paths) and r.type in (
        'aws_sqs_queue', 'aws_sns_topic', 'aws_cloudwatch_log_group', 'aws_cloudwatch_event_rule',
        'aws_iam_role'
    )
),
visible as (
    select * from named where name not like '%(sensitive value)%'
),
-- Grouping first is faster than joining all objects with each other.
repeated as (
    select v.*
    from visible as v
    where (v.type, v.name, v.account, v.region) in (
        select type, name, account, region from visible group by 1, 2, 3, 4 having count(*) > 1
    )
)
select
    a.state_name, a.address,
    format('%s in %s also has the name %s', b.address, b.state_name, a.name) as message
from repeated as a
join repeated as b using (type, name, account, region)
where (a.state_name, a.address) <> (b.state_name, b.address)
union all
-- Delete this part to accept a name whose account or region is unknown, as in a new state.
select
    a.state_name, a.address,
    format(
        '%s in %s also has the name %s, and this object''s %s is unknown',
        b.address, b.state_name, a.name,
        case when a.account is null then 'account' else 'region' end
    )
from visible as a
join visible as b using (type, name)
where (a.state_name, a.address) <> (b.state_name, b.address)
    and (a.account is null or a.region is null)
    and (a.account = b.account and a.region = b.region) is not false;

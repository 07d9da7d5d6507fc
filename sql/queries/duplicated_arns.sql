-- Which ARNs are managed in more than one place?
-- places: the state and the address of each resource with this ARN.
-- It misses states from Terraform before 1.8 until a refresh has cached the provider's schema.
select
    r.arn,
    count(*) as objects,
    array_agg(r.state_name || ': ' || r.address order by r.state_name, r.address) as places
from kl.resources as r
where r.mode = 'managed'
    and r.deposed_key is null
    and r.arn <> '(sensitive value)'
group by r.arn
having count(*) > 1
    -- Within a state, resources of different types can share an ARN: a topic and its policy.
    and (min(r.state_id::text) <> max(r.state_id::text) or count(*) > count(distinct r.type))
order by objects desc, arn;

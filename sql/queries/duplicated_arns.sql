-- Which ARNs are managed in more than one place?
-- places: the state and the address of each resource with this ARN.
select
    i.identifier as arn,
    count(*) as objects,
    array_agg(i.state_name || ': ' || i.address order by i.state_name, i.address) as places
from kl.resource_identifiers as i
where i.role = 'own' and i.attribute = 'arn' and i.type = any (array(
    -- For speed: objects that are not indexed yet are searched one by one.
    select distinct unnest(array_agg(r.type))
    from kl.inventory as r
    where r.arn like 'arn:%'
    group by r.arn
    having count(*) > 1
))
group by i.identifier
having count(*) > 1
order by objects desc, arn;

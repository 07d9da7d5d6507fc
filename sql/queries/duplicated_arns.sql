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
    -- An attachment can repeat the ARN of its resource: aws_sns_topic_policy, of aws_sns_topic.
    and (count(*) > count(distinct r.type) or (
        select count(*)
        from unnest(array_agg(r.type)) as t (type)
        where not starts_with(t.type, min(r.type collate "C") || '_')
    ) > 1)
order by objects desc, arn;

-- How many objects are in each account and region?
-- inferred: how many of them take their account or region from other objects of their provider.
select
    object.account,
    object.region,
    count(*) as objects,
    count(*) filter (where object.account_inferred or object.region_inferred) as inferred
from kl.inventory as object
group by object.account, object.region
order by objects desc, object.account, object.region;

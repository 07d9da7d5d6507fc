-- Which resources can have tags and have none?
-- Labels and the provider's default tags count. masked: the resource may have tags after all.
select
    object.type,
    object.state_name,
    object.address,
    object.tags_status = 'masked' as masked
from kl.inventory as object
where object.deposed_key is null
    and (object.tags = '{}' or object.tags_status = 'masked')
order by object.type, object.state_name, object.address;

-- Which tags are in use, and with which values?
-- Labels and the provider's default tags count, too.
select
    tag.key,
    tag.value,
    count(*) as objects
from kl.inventory as object
cross join lateral jsonb_each_text(object.tags) as tag
group by tag.key, tag.value
order by objects desc, tag.key, tag.value;

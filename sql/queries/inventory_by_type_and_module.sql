-- Which resource types exist, and in which modules?
-- module: without keys, '' for the root module. instances: deposed objects do not count.
select
    r.type,
    coalesce(regexp_replace(r.module, '\["(?:[^"\\]|\\.)*"\]|\[\d+\]', '', 'g'), '') as module,
    count(distinct r.state_id) as states,
    count(*) as instances
from kl.inventory as r
where r.deposed_key is null
group by 1, 2
order by instances desc, r.type, module;

-- Which data sources does no resource in their state depend on?
-- Outputs and providers may still use them: a state does not record that.
with unused as (
    select r.state_id, r.config_address
    from kl.resources as r
    where r.mode = 'data'
    except
    select r.state_id, unnest(r.dependencies)
    from kl.resources as r
    where r.deposed_key is null
)
select
    d.state_name,
    d.address,
    d.type
from kl.resources as d
where d.mode = 'data'
    -- "is true" keeps the lookup hashed; a join may become a nested loop.
    and ((d.state_id, d.config_address) in (select u.* from unused as u)) is true
order by d.state_name, d.address;

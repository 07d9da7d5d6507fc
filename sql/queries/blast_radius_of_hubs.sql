-- If the resource that most others depend on changes, what may break?
-- depth: the distance in the graph. It is null for a dependent in another state.
with ranked as (
    select r.state_id, r.state_name, d.depends_on, count(*) as dependents
    from kl.resources as r
    cross join lateral unnest(r.dependencies) as d (depends_on)
    where r.deposed_key is null
    group by r.state_id, r.state_name, d.depends_on
    order by dependents desc, d.depends_on, r.state_name
),
-- A dependency may name a resource that the state does not have.
hub as (
    select h.state_id, h.depends_on, i.address
    from ranked as h
    cross join lateral (
        select r.address
        from kl.resources as r
        where r.state_id = h.state_id and r.config_address = h.depends_on and r.deposed_key is null
        order by r.address
        limit 1
    ) as i
    order by h.dependents desc, h.depends_on, h.state_name
    limit 1
)
select
    s.state_name as hub_state,
    h.depends_on as hub,
    kl.unqualified_name(b.dependent_state) as state_name,
    b.address,
    b.depth
from hub as h
inner join kl.states as s on s.state_id = h.state_id
cross join lateral kl.blast_radius(s.state, h.address, p_across_states => true) as b
order by b.depth, b.dependent_state, b.address;

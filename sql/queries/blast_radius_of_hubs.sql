-- If the resource that most others depend on changes, what may break?
-- depth: the distance in the graph.
with hub as (
    select
        r.state_id,
        d.depends_on
    from kl.resources as r
    -- Each resource also lists itself, which shows that the state has it.
    cross join lateral unnest(r.dependencies || r.config_address) as d (depends_on)
    where r.deposed_key is null
    group by r.state_id, d.depends_on
    having bool_or(d.depends_on = r.config_address)
    order by count(*) filter (where d.depends_on <> r.config_address) desc, d.depends_on
    limit 1
)
select
    s.state_name,
    h.depends_on as hub,
    b.address,
    b.depth
from hub as h
inner join kl.states as s on s.state_id = h.state_id
cross join lateral kl.blast_radius(
    s.state,
    (
        select r.address
        from kl.resources as r
        where r.state_id = h.state_id
            and r.config_address = h.depends_on
        order by r.address
        limit 1
    )
) as b
order by b.depth, b.address;

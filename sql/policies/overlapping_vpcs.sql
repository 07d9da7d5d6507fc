-- No two VPCs have overlapping IPv4 ranges, so that any two can be connected later.
-- Each overlap has its own row, so removing one leaves the messages of the others unchanged.
--
-- Limits: a sensitive or unknown range stops the plan, unless IPAM chooses it.
with ranges as materialized (
    select
        r.state_name, r.address, r.type = 'aws_default_vpc' as is_default,
        coalesce(r.properties ->> 'vpc_id', r.resource_id) as vpc_id,
        -- A masked or unknown range becomes null. A test in WHERE might run after the cast.
        substring(r.properties ->> 'cidr_block' from '^[0-9.]+/[0-9]+$')::inet::cidr as block
    from kl.planned_resources as r
    where r.type in ('aws_vpc', 'aws_default_vpc', 'aws_vpc_ipv4_cidr_block_association')
        and r.deposed_key is null
),
-- Ranges overlap only if one contains the other. Widening each range to every size in use finds
-- those pairs by equality, whereas a join on && would compare every VPC with every other.
widened as materialized (
    select r.*, set_masklen(r.block, size.bits) as wider_block
    from ranges as r
    join (select distinct masklen(block) as bits from ranges) as size
        on size.bits <= masklen(r.block)
)
select distinct
    side.state_name, side.address,
    format('%s overlaps %s of %s in %s', side.block, side.other_block, side.other, side.other_state)
        as message
from widened as a
join ranges as b on b.block = a.wider_block
cross join lateral (
    values  -- both owners see the overlap
        (a.state_name, a.address, a.block, b.state_name, b.address, b.block),
        (b.state_name, b.address, b.block, a.state_name, a.address, a.block)
) as side (state_name, address, block, other_state, other, other_block)
where (a.state_name, a.address) <> (b.state_name, b.address)
    and not (a.is_default and b.is_default)  -- AWS gives them all the same range
    -- A VPC that moves between states is in both for a while.
    and (a.vpc_id = b.vpc_id and a.vpc_id like 'vpc-%') is not true;

-- Which AWS security groups let the whole Internet in, and on which ports?
-- Protocol -1 means all protocols and ports, whatever from_port and to_port are.
-- masked: the deciding values are masked, so the rule may be harmless after all.
with rules as (
    select
        r.state_name,
        r.address,
        i.rule ->> 'protocol' as protocol,
        i.rule ->> 'from_port' as from_port,
        i.rule ->> 'to_port' as to_port,
        coalesce((i.rule -> 'cidr_blocks') || (i.rule -> 'ipv6_cidr_blocks'), i.rule) as cidrs,
        false as may_be_egress
    from kl.inventory as r
    cross join lateral jsonb_array_elements(
        case jsonb_typeof(r.attributes -> 'ingress')
            when 'array' then r.attributes -> 'ingress'
            when 'string' then jsonb_build_array(r.attributes -> 'ingress')  -- masked as a whole
            else '[]'
        end
    ) as i (rule)
    where r.type in ('aws_security_group', 'aws_default_security_group')
    union all
    select
        r.state_name,
        r.address,
        r.attributes ->> 'protocol',
        r.attributes ->> 'from_port',
        r.attributes ->> 'to_port',
        (r.attributes -> 'cidr_blocks') || (r.attributes -> 'ipv6_cidr_blocks'),
        r.attributes ->> 'type' <> 'ingress'
    from kl.inventory as r
    where r.type = 'aws_security_group_rule'
        and r.attributes ->> 'type' in ('ingress', '(sensitive value)')
    union all
    select
        r.state_name,
        r.address,
        r.attributes ->> 'ip_protocol',
        r.attributes ->> 'from_port',
        r.attributes ->> 'to_port',
        jsonb_build_array(r.attributes -> 'cidr_ipv4', r.attributes -> 'cidr_ipv6'),
        false
    from kl.inventory as r
    where r.type = 'aws_vpc_security_group_ingress_rule'
)
select
    u.state_name,
    u.address,
    u.protocol,
    u.from_port,
    u.to_port,
    u.may_be_egress or not u.cidrs ?| array['0.0.0.0/0', '::/0'] as masked
from rules as u
where u.cidrs ?| array['0.0.0.0/0', '::/0', '(sensitive value)']
order by u.state_name, u.address, u.from_port;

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
        case jsonb_typeof(i.rule)
            when 'object' then coalesce(i.rule -> 'cidr_blocks', '[]')
                || coalesce(i.rule -> 'ipv6_cidr_blocks', '[]')
            else i.rule
        end as cidrs,
        false as may_be_egress
    from kl.inventory as r
    cross join lateral jsonb_array_elements(
        case jsonb_typeof(r.properties -> 'ingress')
            when 'array' then r.properties -> 'ingress'
            when 'string' then jsonb_build_array(r.properties -> 'ingress')  -- masked as a whole
            else '[]'
        end
    ) as i (rule)
    where r.type in ('aws_security_group', 'aws_default_security_group')
    union all
    select
        r.state_name,
        r.address,
        r.properties ->> 'protocol',
        r.properties ->> 'from_port',
        r.properties ->> 'to_port',
        coalesce(r.properties -> 'cidr_blocks', '[]')
            || coalesce(r.properties -> 'ipv6_cidr_blocks', '[]'),
        r.properties ->> 'type' <> 'ingress'
    from kl.inventory as r
    where r.type = 'aws_security_group_rule'
        and r.properties ->> 'type' in ('ingress', '(sensitive value)')
    union all
    select
        r.state_name,
        r.address,
        r.properties ->> 'ip_protocol',
        r.properties ->> 'from_port',
        r.properties ->> 'to_port',
        jsonb_build_array(r.properties -> 'cidr_ipv4', r.properties -> 'cidr_ipv6'),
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

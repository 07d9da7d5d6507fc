-- Which providers do we use, and with which versions of Terraform?
-- kl.provider_versions has their versions. highest_schema_version says how recent one must be.
-- provider is null for addresses from before Terraform 0.13.
select
    substring(r.provider from 'provider\["([^"]+)"\]') as provider,
    count(distinct r.state_id) as states,
    sum(r.objects)::bigint as objects,
    count(distinct r.provider) as configurations,
    max(r.schema_version) as highest_schema_version,
    array_agg(distinct s.terraform_version order by s.terraform_version) as terraform_versions
from (
    select r.state_id, r.provider, count(*) as objects, max(r.schema_version) as schema_version
    from kl.resources as r
    group by r.state_id, r.provider
) as r
inner join kl.states as s on s.state_id = r.state_id
group by 1
order by objects desc, provider;

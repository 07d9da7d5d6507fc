-- Who wrote states in the last 90 days, and with which Terraform version?
-- writes: the number of versions. Terraform may save several during one apply.
select
    v.actor,
    v.terraform_version,
    count(distinct v.state_id) as states,
    count(*) as writes,
    max(v.created_at) as last_write_at
from kl.state_versions as v
where v.created_at >= now() - interval '90 days'
group by v.actor, v.terraform_version
order by writes desc, v.actor, v.terraform_version;

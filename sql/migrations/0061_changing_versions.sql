-- Most versions of an old state are refreshes that found nothing. This flag is set on the other
-- refreshes, so that an index can leave the former out: see functions/core/changing_versions.sql.
-- Flagging the exceptions keeps the update below small, and Terraform waits for it.
alter table kl_internal.state_versions
    add column is_changing_refresh boolean not null default false;

with compared as (
    select
        version.state_id, version.version_no, version.source,
        (version.digest, version.rest_no, version.serial, version.lineage) is distinct from (
            lag(version.digest) over history, lag(version.rest_no) over history,
            lag(version.serial) over history, lag(version.lineage) over history
        )
            or (lag(version.is_mirror_refresh) over history and not version.is_mirror_refresh)
            or version.created_at < lag(version.created_at) over history
            as differs
    from kl_internal.state_versions as version
    window history as (partition by version.state_id order by version.version_no)
)
update kl_internal.state_versions as version
set is_changing_refresh = true
from compared
where compared.source = 'refresh' and compared.differs
    and (version.state_id, version.version_no) = (compared.state_id, compared.version_no);

create index state_versions_changing_idx on kl_internal.state_versions (state_id, version_no)
    where source <> 'refresh' or is_changing_refresh;

-- The versions whose flag "pruned" is set, so that queries need not read them all.
alter table kl_internal.states add column pruned_versions int8multirange not null default '{}';

update kl_internal.states as state
set pruned_versions = pruned.versions
from (
    select
        version.state_id,
        range_agg(int8range(version.version_no, version.version_no, '[]')) as versions
    from kl_internal.state_versions as version
    where version.pruned
    group by version.state_id
) as pruned
where state.id = pruned.state_id;

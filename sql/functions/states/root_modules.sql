create or replace view kl.root_modules
with (security_barrier)
as
select
    i.state_id, i.state_name, i.slice, i.repository,
    coalesce(i.directory, m.directory) as directory, i.git_commit, i.recorded_at,
    m.repository as repository_id
from kl_internal.visible_inventories as i
left join kl_internal.root_modules as m
    on m.state_id = i.state_id and nullif(nullif(m.slice, ''), 'rest') is not distinct from i.slice;

comment on view kl.root_modules is
'The repository and directory of each state, and of each slice other than "rest".

A successful kl apply records them, and so does an empty kl plan with a token that may write.
recorded_at is null until then. repository: the git remote "origin", as HOST/PATH. directory:
relative to the git checkout, if there is one. repository_id: shared by the root modules that
-recursive found together.';

create or replace view kl.module_calls
with (security_barrier)
as
select
    i.state_id, i.state_name, i.slice, m.key as address, m.value ->> 'source' as source,
    m.value ->> 'version' as version, m.value ->> 'source' is not null as known, i.recorded_at
from kl_internal.visible_inventories as i
left join lateral jsonb_each(i.modules) as m on true
where i.modules is distinct from '{}';

comment on view kl.module_calls is
'The source and version of each module call, as of the last kl apply or empty kl plan.

source has no credentials. version: the installed version of a registry module, or else the ref in
the source. known is false in the only row of a state or slice for which kl has recorded nothing,
and for a call that was outside the scope of every run so far.';

create or replace view kl.provider_versions
with (security_barrier)
as
select
    i.state_id, i.state_name, i.slice, p.key as provider, p.value as version,
    p.value is not null as known, i.recorded_at
from kl_internal.visible_inventories as i
left join lateral jsonb_each_text(i.providers) as p on true
where i.providers is distinct from '{}';

comment on view kl.provider_versions is
'The version of each provider in the lock file, as of the last kl apply or empty kl plan.

known is false in the only row of a state or slice for which kl has recorded nothing.';

-- One row for each state and each permanent slice, with nulls if nothing is recorded.
create or replace view kl_internal.visible_inventories as
select
    s.id as state_id, s.name as state_name, nullif(c.name, '') as slice, i.repository, i.directory,
    i.git_commit, i.modules, i.providers, i.recorded_at
from kl_internal.visible_states as s
cross join lateral (
    select ''
    union all
    select c.name
    from kl_internal.slices as c
    where c.state_id = s.id and c.permanent and c.name <> 'rest'
) as c (name)
left join kl_internal.inventories as i on i.state_id = s.id and i.slice = c.name
where s.version_no > 0;

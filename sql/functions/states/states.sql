-- The subquery keeps the row estimate from falling to 1, which would make a join a quadratic nested
-- loop. core/row_estimates.sql explains how.
create or replace view kl.states as
select
    listed.state_id, listed.state_name, listed.state, listed.workspace_id, listed.env_public_id,
    listed.version_id, listed.version_no, listed.serial, listed.lineage, listed.terraform_version,
    listed.object_count, listed.output_count, listed.encrypted, listed.source, listed.actor,
    listed.created_at, listed.updated_at, listed.id, listed.opaque, listed.short_name,
    listed.author
from (
    select listed.*, generate_subscripts('{1}'::integer[], 1)
    from kl_internal.secured_states as listed
    where kl_internal.seems_rare(listed.state_id)
) as listed;

-- The rows of kl.states, behind its security barrier.
create or replace view kl_internal.secured_states
with (security_barrier)
as
select
    s.id as state_id, s.name as state_name,
    w.public_id || '/' || e.public_id || '/' || s.name as state,
    w.public_id as workspace_id, e.public_id as env_public_id, v.id as version_id, v.version_no,
    v.serial, v.lineage, v.terraform_version, v.object_count, v.output_count, v.encrypted, v.source,
    v.actor, least(s.created_at, oldest.created_at) as created_at,
    v.created_at as updated_at, s.id, v.encrypted as opaque,
    case when e.is_default then '' else w.public_id || '/' || e.public_id || '/' end || s.name
        as short_name,
    kl_internal.author_name(v.imported, v.identity, v.actor) as author
from kl_internal.visible_states as s
-- These joins always match. As outer joins, they leave the row estimate unchanged, and the planner
-- removes those that a query does not use.
left join kl_internal.environments as e on e.id = s.environment_id
left join kl_internal.workspaces as w on w.id = e.workspace_id
left join kl_internal.state_versions as v on v.state_id = s.id and v.version_no = s.version_no
left join kl_internal.state_versions as oldest on oldest.state_id = s.id and oldest.version_no = 1
where s.version_no > 0;

comment on view kl.states is
'One row for each state, with its current version.

Pass the column state (ws_.../env_.../NAME) to functions: that name works in every environment.';
comment on column kl.states.object_count is
'The number of resource objects, including data sources and deposed objects.';
comment on column kl.states.encrypted is
'Whether the client encrypts the state. If so, its resources cannot be queried.';
comment on column kl.states.short_name is
'The name that kl list shows: the column state_name in the default environment, and the column state
in any other.';
comment on column kl.states.id is 'The same as state_id.';
comment on column kl.states.opaque is 'The same as encrypted.';
comment on column kl.states.state_id is 'The ID of the state. Join views on it.';
comment on column kl.states.state_name is 'The name of the state within its environment.';
comment on column kl.states.state is 'The qualified name, ws_.../env_.../NAME.';
comment on column kl.states.workspace_id is 'The ID of the Kilolock workspace.';
comment on column kl.states.env_public_id is 'The ID of the Kilolock environment.';
comment on column kl.states.version_id is 'The ID of the current version.';
comment on column kl.states.version_no is 'The number of the current version.';
comment on column kl.states.serial is 'Terraform''s counter in the state document.';
comment on column kl.states.lineage is 'Terraform''s ID of the state document.';
comment on column kl.states.terraform_version is
'The release of Terraform or OpenTofu that wrote the version.';
comment on column kl.states.output_count is 'The number of outputs.';
comment on column kl.states.source is 'How the current version was written; see kl.state_versions.';
comment on column kl.states.actor is 'Who wrote the current version.';
comment on column kl.states.author is 'The author of the current version, as in kl.activity.';
comment on column kl.states.created_at is
'When the state was created. For an imported state, the date of its oldest version.';
comment on column kl.states.updated_at is 'When the current version was written.';

create or replace function kl.list_states()
returns table (
    name        text,
    state_id    uuid,
    version_no  bigint,
    serial      numeric,
    objects     bigint,
    source      text,
    actor       text,
    written_at  timestamptz,
    encrypted   boolean,
    locked_by   text,
    author      text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:view');
    return query
    select
        s.short_name, s.state_id, s.version_no,
        s.serial, s.object_count, s.source, s.actor, s.updated_at, s.encrypted, (
            select string_agg(coalesce(l.author, l.lock_id), ', ' order by l.acquired_at)
            from kl.state_locks as l
            where l.state_id = s.state_id
        ),
        s.author
    from kl_internal.secured_states as s
    order by s.short_name = s.state, 1;
end;
$$;

comment on function kl.list_states() is
'List all states that the caller may read, with their current version and lock holder.

name: the name to use in commands and functions. locked_by: null if the state is not locked.
author: as in kl.activity.
Raises: KL101, KL102.
Tags: analysts, report.';

create or replace function kl.state_id(p_state text)
returns uuid
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select (kl_internal.find_state(p_state, 'state:view')).id;
$$;

comment on function kl.state_id(text) is
'Find the ID of a state.

p_state: NAME in the default environment, or ws_.../env_.../NAME.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts.';

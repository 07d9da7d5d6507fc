-- The warnings that a query's result may be incomplete are based on this view
-- (notices/incomplete_notice.sql). It must not read another view of kl, because
-- connect_databases.sql would then not extend it with the rows of environments in other databases.
create or replace view kl.incomplete_states
with (security_barrier)
as
select
    gap.state_id, gap.state_name, gap.cause, gap.objects, gap.remedy, gap.detail,
    gap.affects_present, gap.affects_history,
    environment.state_prefix || gap.state_name as short_name,
    environment.public_id as env_public_id, gap.attributes
from kl_internal.state_gaps as gap
left join kl_internal.named_environments as environment on environment.id = gap.environment_id;

comment on view kl.incomplete_states is
'One row for each reason why queries cannot fully see a state, with the remedy.';
comment on column kl.incomplete_states.state_id is 'The ID of the state, for joins.';
comment on column kl.incomplete_states.state_name is 'The name of the state in its environment.';
comment on column kl.incomplete_states.cause is
'Why something is hidden, such as "no schema" or "encrypted".';
comment on column kl.incomplete_states.objects is
'The number of affected objects. Null if it is unknown, as in an encrypted state.';
comment on column kl.incomplete_states.remedy is 'How to make the hidden part visible.';
comment on column kl.incomplete_states.detail is
'More about the cause, such as the resource types that lack a schema.';
comment on column kl.incomplete_states.affects_present is
'Whether a query of current objects may be partial.';
comment on column kl.incomplete_states.affects_history is
'Whether a query of past objects or changes may be partial.';
comment on column kl.incomplete_states.short_name is 'The state''s name, as commands take it.';
comment on column kl.incomplete_states.env_public_id is 'The ID of the state''s environment.';
comment on column kl.incomplete_states.attributes is
'The attributes whose strings are masked for this cause. The list also names the columns account,
region and tags of kl.inventory if they are affected. Null if anything may be hidden.';

-- The rows of kl.incomplete_states, as a union with one branch for each cause. A branch shows only
-- what the caller may view. Its affects_present and affects_history are constants, so the planner
-- can skip the branches about history when a notice concerns only current objects.
create or replace view kl_internal.state_gaps as
select
    gap.state_id, gap.state_name, gap.environment_id, gap.cause, gap.objects, gap.remedy,
    gap.detail, gap.affects_present, gap.affects_history, gap.attributes
from kl_internal.content_gaps as gap

union all

select gap.*, null from kl_internal.import_gaps as gap;

-- The rows of kl.incomplete_states for states that are stored, but whose content is hidden.
create or replace view kl_internal.content_gaps as
select
    state.id as state_id, state.name as state_name, state.environment_id,
    'encrypted' as cause, null::bigint as objects,
    'turn off OpenTofu''s state encryption, or read the state with tofu show' as remedy,
    null::text as detail, true as affects_present, true as affects_history
from kl_internal.visible_states as state
join kl_internal.state_versions as version
    on version.state_id = state.id and version.version_no = state.version_no
where version.encrypted

union all

select
    state.id as state_id, state.name as state_name, state.environment_id,
    'no schema' as cause, hidden.objects,
    'in its root module, run: terraform providers schema -json | kl provider import -' as remedy,
    hidden.types as detail, true as affects_present, true as affects_history
from (
    select
        object.state_id, count(*) as objects,
        string_agg(distinct object.type, ', ' order by object.type) as types
    from kl_internal.current_resources as object
    where object.resource_id = '(sensitive value)' and not jsonb_path_exists(
        object.attributes, 'strict $.** ? (@.type() == "string" && @ != "(sensitive value)")'
    )
    group by object.state_id
) as hidden
join kl_internal.states as state on state.id = hidden.state_id;

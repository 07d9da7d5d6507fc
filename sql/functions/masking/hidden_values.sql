create or replace view kl.hidden_values
with (security_barrier)
as
select
    content.state_id, state.name as state_name, content.address, content.deposed as deposed_key,
    content.type, array(select jsonb_array_elements_text(hidden.steps)) as attribute_path,
    known.cause, content.opened_no as create_version_no, content.closed_no as delete_version_no,
    content.path
from kl_internal.visible_states as state
join kl_internal.contents as content on content.state_id = state.id
cross join lateral jsonb_array_elements(content.hidden_paths) as hidden (steps)
left join kl_internal.masking_causes as known on known.hidden_cause = content.hidden_cause;

comment on view kl.hidden_values is
'One row for each string, current or past, that is masked although it is not known to be a secret.

kl.incomplete_states says how to make these strings visible. This view is not cached, so filter it
by state or address.';
comment on column kl.hidden_values.attribute_path is
'The path of the string in the object''s attributes, for use with the operator #>.';
comment on column kl.hidden_values.cause is
'Why the string is masked: "no schema" (no known provider schema has its attribute) or
"old Terraform" (a release before 0.15, which did not mark copies of secrets, saved the object).';
comment on column kl.hidden_values.delete_version_no is
'The version that changed or removed the object, or null if this row is current.';

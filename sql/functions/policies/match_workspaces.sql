create or replace function kl.match_workspaces(p_state text, p_ids jsonb)
returns table (state text, is_given boolean, equal_ids bigint)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_given  kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:read');
    v_family text := regexp_replace(v_given.name, '@[^@/]+$', '');
begin
    return query
    select visible.short_name, member.id = v_given.id, (
        select count(*)
        from kl_internal.current_resources as object
        where object.state_id = member.id and p_ids ? object.address
            and not kl_internal.has_constant_id(object.type)
            and p_ids ->> object.address = case
                when object.resource_id <> '(sensitive value)' then object.resource_id
                -- The ID is masked. Compare its real value only if the caller may download the
                -- state, because a match would confirm a guessed secret.
                when kl_internal.may('state:read', member.environment_id, member.name) then (
                    select content.document #>> '{attributes,id}'
                    from kl_internal.content_of(object.state_id, object.id) as content
                )
            end
    )
    from kl_internal.states as member
    join kl_internal.secured_states as visible on visible.state_id = member.id
    where member.environment_id = v_given.environment_id
        and regexp_replace(member.name, '@[^@/]+$', '') = v_family
    order by 3 desc, 2 desc, 1;
end;
$$;

comment on function kl.match_workspaces(text, jsonb) is
'Find the Terraform workspace that a plan belongs to, since its JSON does not name one.

p_ids: {ADDRESS: id attribute} for the existing objects of the plan. is_given: the row is p_state
itself. Returns p_state and the states whose names differ from it only in the suffix @WORKSPACE, the
one with the most equal ids first. A masked id is compared only in the states that the caller may
read in full. A constant id, such as that of a random_password, is not compared.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

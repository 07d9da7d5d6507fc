-- A plan conflicts with another state if it destroys an object that the other state still needs
-- after its own plan. For example, the state "network" destroys a subnet, and the state "app" has a
-- server in it. The returned relation depends on app's plan:
--
--     app has no plan, or only forgets the server    uses
--     app deletes the server, or changes its subnet  no conflict
--     app imports the subnet                         imports
--
-- The caller passes in the rows that kl.object_users returned earlier, because kl reports on a run
-- after its applies, when kl.object_users no longer finds the destroyed objects. This function
-- therefore reads no objects. It works with a token that is limited to a slice, and for other
-- states in any database or on any server.
--
-- The result identifies objects by their positions in the input arrays, so that the client need not
-- send the addresses of an encrypted state.

create or replace function kl.plan_conflicts(
    p_state     text,
    p_users     jsonb default '[]',
    p_changes   jsonb default '[]',
    p_destroyed jsonb default '[]',
    p_imported  jsonb default '[]',
    p_slice     text default ''
)
returns table (relation text, user_no bigint, destroyed_no bigint, imported_no bigint)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.find_state(p_state, 'state:read', p_slice);
    return query
    with users as (
        select
            given.no, given.used_address, given.relation, given.state_name, given.address,
            substring(given.attribute from '^[^.[]*') as top_attribute
        from rows from (
            jsonb_to_recordset(p_users) as (
                used_address text, relation text, state_name text, address text, attribute text
            )
        ) with ordinality as given (used_address, relation, state_name, address, attribute, no)
    ),
    -- Keep the rows of p_users whose own planned change does not end the conflict.
    remaining_users as (
        select stored.relation, stored.no
        from users as stored
        where not exists (
            select
            from jsonb_to_recordset(p_changes) as change (
                state_name text, address text, action text, mentions jsonb
            )
            where change.state_name = stored.state_name and change.address = stored.address
                and case change.action
                    when 'delete' then true
                    -- "forget" removes an object from its state without destroying it. That ends
                    -- every conflict but "uses".
                    when 'forget' then stored.relation <> 'uses'
                    when 'read' then stored.relation = 'uses'
                    -- An update ends the conflict if the attribute's new value no longer names the
                    -- destroyed object. If the attribute does not change, "mentions" lacks it. The
                    -- test is then null, and the conflict remains.
                    when 'update' then stored.relation = 'uses'
                        and not (change.mentions -> stored.top_attribute) ? stored.used_address
                end
        )
    )
    select 'imports', null::bigint, pair.object_no, pair.other_no
    from kl.same_objects(p_state, p_destroyed, p_imported, p_slice) as pair
    union all
    select remaining.relation, remaining.no, null, null
    from remaining_users as remaining
    order by 2 nulls first, 4, 3;
end;
$$;

comment on function kl.plan_conflicts(text, jsonb, jsonb, jsonb, jsonb, text) is
'Decide which objects that a plan destroys are still needed after the plans of other states.

p_users: the rows of kl.object_users and kl.namesakes for those objects. p_changes: the planned
changes of these users, as [{"state_name", "address", "action", "mentions"}]. The action is
"delete", "forget", "read" or "update". For an update, "mentions" maps each changed top-level
attribute to a list with the used_address of each object that its new value still names.
p_destroyed and p_imported: the objects that the plan destroys, and those that any plan imports, as
for kl.same_objects.
relation: "uses", "manages" or "namesake" with user_no, a position in p_users; or "imports" with
destroyed_no and imported_no, positions in p_destroyed and p_imported.
Positions start at 1. Nothing is stored.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

create or replace function kl.require_not_deleted(p_state text)
returns void
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place record := kl_internal.find_place(p_state, 'state:read');
    v_actor text;
begin
    select d.deleted_by into v_actor
    from kl.list_deleted_states() as d
    where d.state_id = (
        select s.id
        from kl_internal.states as s
        where s.environment_id = v_place.environment_id and s.name = v_place.name
            and s.version_no > 0
        -- Prefer a state that is not deleted (null sorts first), and then the last deleted one. A
        -- state that is not deleted matches no row of d, so no error is raised.
        order by s.deleted_at desc
        limit 1
    );
    if found then
        raise exception using
            errcode = 'KL201', detail = json_build_object('state', p_state),
            message = format(
                '%s deleted the state %s; to start a new one, apply without a scope; to restore '
                    'the deleted one, run: kl undelete %s',
                v_actor, p_state, kl_internal.shell_word(p_state)
            );
    end if;
end;
$$;

comment on function kl.require_not_deleted(text) is
'Raise an error if the last state of this name was deleted, and can be restored.

Without this check, a plan for that name would create everything again.
Raises: KL001, KL101, KL102, KL201, KL206, KL310.
Tags: private.';

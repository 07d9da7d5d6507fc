create or replace function kl.require_importable(p_state text)
returns void
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place  record := kl_internal.find_place(p_state, 'state:write');
    v_holder json;
begin
    select r.info into v_holder
    from kl_internal.states as s
    join kl_internal.reservations as r on r.state_id = s.id
    where s.environment_id = v_place.environment_id and s.name = v_place.name
        and s.deleted_at is null and r.holder <> kl_internal.import_lock_id()
        and (r.expires_at is null or r.expires_at > now())
    limit 1;
    if found then
        raise exception using
            errcode = 'KL303', detail = json_build_object('lock', v_holder),
            message = format('locked in Kilolock by %s', v_holder ->> 'Who');
    end if;
end;
$$;

comment on function kl.require_importable(text) is
'Check, for a dry run, that the caller may write a state and that an import would get its lock.

kl.migration_status shows the other reasons for which kl.migrate_version refuses a version.
Raises: KL001, KL002, KL101, KL102, KL206, KL303, KL310.
Tags: private.';

-- The ID of the lock that an import holds. Terraform shows only the ID of a lock that it cannot
-- get, so the ID is a message.
create or replace function kl_internal.import_lock_id()
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select 'kl-migrate-has-not-finished';
$$;

create or replace function kl.record_backup(p_place text)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl.require_admin();
    perform kl_internal.record_event(null, 'backup', json_build_object('place', p_place));
end;
$$;

comment on function kl.record_backup(text) is
'Record that a backup was made, so that kl.health_checks does not report it as missing.

`kld backup` does this itself. Call it after a backup with another tool. p_place: the location of
the backup.
Raises: KL101, KL102.
Tags: public.';

create or replace function kl_internal.last_backup_at()
returns timestamptz
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select e.occurred_at
    from kl_internal.events as e
    where e.state_id = '00000000-0000-0000-0000-000000000000' and e.kind = 'backup'
    order by e.occurred_at desc  -- for max(), the planner may read all of them
    limit 1;
$$;

create or replace function kl.delete_missing_state(
    p_state  text,
    p_origin text,
    p_apply  boolean default false
)
returns text
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state  kl_internal.states%rowtype := kl_internal.lock_state_row(p_state);
    v_import kl_internal.last_imports%rowtype;
begin
    select i.* into v_import from kl_internal.last_imports as i where i.state_id = v_state.id;
    if (v_import.origin = p_origin) is not true then
        return 'it was not imported from there';
    elsif not v_import.only_refreshed then
        return 'it was written in Kilolock';
    elsif kl_internal.is_used_as_backend(v_state) then
        return 'a root module has used it in Kilolock';
    end if;
    perform kl_internal.require_free(v_state.id, '{(,)}', '', '');
    if p_apply then
        perform kl.delete_state(p_state);
    end if;
    return null;
end;
$$;

comment on function kl.delete_missing_state(text, text, boolean) is
'Delete an imported state that has left its old backend, unless it was written or used in Kilolock.

p_origin: the location of the missing file. The state must have been last imported from there.
Returns null, or the reason why the state stays. Without p_apply, nothing changes. The history is
kept, as with kl.delete_state. A refresh counts as neither a write nor a use.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL206, KL303.
Tags: private.';

-- Whether a root module uses this state in Kilolock. A root module may go months without a write,
-- yet if the state were deleted, its next apply would create everything again. So each of these
-- counts as use: kl migrate switch, a plan, a slice, and a terraform_remote_state with the state's
-- Kilolock URL.
create or replace function kl_internal.is_used_as_backend(p_state kl_internal.states)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.was_planned(p_state.id) or exists (
        select from kl_internal.events as e where e.state_id = p_state.id and e.kind = 'switch'
    ) or exists (
        select from kl_internal.slices as c where c.state_id = p_state.id
    ) or exists (
        select
        from kl_internal.readers as r
        where r.upstream_id = p_state.id and r.upstream !~ '(^|/)/'  -- a Kilolock state name
    );
$$;

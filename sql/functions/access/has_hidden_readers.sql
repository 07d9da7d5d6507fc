-- This function searches for readers with a temporary grant for all states, but returns only yes or
-- no. A team must know that another team reads its outputs before it destroys a root module, but
-- must not learn that team's state names. The search uses kl.output_consumers, so it also covers
-- the environments in other databases.
create or replace function kl.has_hidden_readers(p_state text)
returns boolean
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_sent    text;
    v_visible uuid[];
    v_hidden  uuid[];
    v_is_read boolean;
begin
    perform kl_internal.require_permission('state:view');
    -- This raises an error unless the caller may view the state itself.
    v_visible := array(select reader.state_id from kl.output_consumers(p_state) as reader);

    v_sent := kl_internal.view_all_states();
    v_hidden := array(
        select reader.state_id
        from kl.output_consumers(p_state) as reader
        where reader.state_id <> all (v_visible)
    );
    v_is_read := exists (
        select
        from kl_internal.secured_states as reader
        where reader.state_id = any (v_hidden) and (reader.encrypted or reader.output_count > 0)
    ) or exists (
        select
        from kl_internal.secured_resources as object
        where object.state_id = any (v_hidden) and object.mode = 'managed'
    );
    perform set_config('kl.caller', v_sent, true);
    return v_is_read;
end;
$$;

comment on function kl.has_hidden_readers(text) is
'Return whether the outputs of p_state are read by a state that the caller may not view.

kl.output_consumers lists only the reading states that the caller may view. A reading state that has
neither a managed object nor an output does not count, unless it is encrypted.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, report.';

-- Let the caller view all states, and return the previous value of the setting kl.caller. The
-- calling function must restore that value before it returns. An error restores it, too.
create or replace function kl_internal.view_all_states()
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_sent      constant text := coalesce(current_setting('kl.caller', true), '');
    v_unlimited kl_internal.access_grant;
begin
    v_unlimited.principal := (kl_internal.caller()).principal;
    v_unlimited.permissions := '{state:view}';
    perform set_config('kl.caller', array[v_unlimited]::text, true);
    return v_sent;
end;
$$;

create or replace function kl.sign_out()
returns boolean
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    -- An expired token passes, because it could still finish an apply.
    v_principal constant text := (kl_internal.caller()).principal;
    v_token     kl_internal.tokens%rowtype;
begin
    select token.* into v_token
    from kl_internal.tokens as token
    where token.hash = sha256(convert_to(current_setting('kl.token', true), 'UTF8'))
        and 'token:' || token.id = v_principal
        and token.identity is not null and not token.identity ? 'is_job'
    for update;
    if not found then
        return false;
    end if;
    -- Record the event first, because recording needs a valid token.
    perform kl_internal.record_event(null, 'revoke_token', json_build_object(
        'token_id', v_token.id, 'person', v_token.identity ->> 'person'
    ));
    update kl_internal.tokens as token
    set revoked_at = clock_timestamp()
    where token.id = v_token.id;
    return true;
end;
$$;

comment on function kl.sign_out() is
'Revoke the caller''s token if a person''s sign-in issued it, and return whether it did.

A token from kl.create_token and the token of a CI job stay valid, because others may share them.
So do the person''s other sign-ins.
Raises: KL101.
Tags: private, repeatable.';

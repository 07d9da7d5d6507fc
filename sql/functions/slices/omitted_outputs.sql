-- The rule: Terraform's document of the whole state omits an output for which slices have different
-- values (clashing_outputs.sql), so that terraform_remote_state fails where it uses that output.
-- The server cannot refuse the request instead, because the state's own backend sends the same one.
-- An export has the output, and so has the document of each slice.
--
-- A client cannot return what it has not received. So an upload of the whole state that lacks such
-- an output does not remove it.

-- The names of the outputs that Terraform does not get from a state or, with p_slice, from a slice.
create or replace function kl_internal.omitted_outputs(p_state_id uuid, p_slice text)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_slice <> '' then
        return '{}';
    end if;
    return array(select disputed.name from kl_internal.disputed_outputs(p_state_id) as disputed);
end;
$$;

-- Return p_gone, the row IDs of the objects that an upload replaces or removes, without the omitted
-- outputs that the upload lacks.
create or replace function kl_internal.without_omitted(
    p_state_id uuid,
    p_slice    text,
    p_gone     bigint[]
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_names constant text[] := kl_internal.omitted_outputs(p_state_id, p_slice);
begin
    if v_names = '{}' then
        return p_gone;
    end if;
    return array(
        select unnest(p_gone)
        except
        select stored.id
        from unnest(v_names) as omitted (name)
        cross join lateral kl_internal.open_object(
            p_state_id, kl_internal.address_path('output.' || omitted.name)
        ) as stored
        where not exists (
            select
            from kl_internal.staged_objects as staged
            where staged.xact = pg_current_xact_id() and staged.address = stored.address
        )
    );
end;
$$;

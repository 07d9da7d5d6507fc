create or replace function kl.supersedes_file(
    p_state   text,
    p_serial  numeric,
    p_lineage text,
    p_rest    json default null,
    p_digests uuid[] default null
)
returns boolean
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read')).id;
begin
    -- Terraform still uses a mirror's source, which may have been restored on purpose.
    if kl_internal.is_mirrored(v_state_id) then
        return false;
    end if;
    -- The field "encrypted" has a hash of the whole document.
    if p_digests is null then
        return exists (
            select
            from kl_internal.state_versions as version
            where version.state_id = v_state_id and version.encrypted
                and version.rest ->> 'encrypted' = p_rest ->> 'encrypted'
        );
    end if;
    -- Equal objects are not enough: a later write to the file may have restored them.
    return exists (
        select
        from kl_internal.versions_with(v_state_id, p_digests) as version
        where case
            when (version.serial, version.lineage) = (p_serial, p_lineage) then true
            -- Terraform gives a file that it copies a new lineage, or the next serial.
            when version.operation in ('migration destination state', 'state-push')
                then version.lineage <> p_lineage or version.serial = p_serial + 1
        end
    );
end;
$$;

comment on function kl.supersedes_file(text, numeric, text, json, uuid[]) is
'Return whether a state file is in the history of a state, so that an export may replace it.

The result is false for a state that is only a mirror. The arguments describe the file, as for
kl.write_state. p_rest is needed only for an encrypted file, whose p_digests is null.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- Terraform before 0.15 did not trace a provider's secret into the resources that use it. Any
-- string that it saved may be such a copy, and no schema can tell. Its objects have the flag
-- untraced, which masks all their strings, until a later release has applied and saved them.

-- Set and clear the flag for a new version. p_scopes: where the client could write.
create or replace function kl_internal.flag_untraced(
    p_version kl_internal.state_versions,
    p_scopes  kl_internal.paths
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
set jit = off
as $$
declare
    v_is_copy constant boolean := p_version.source in ('move', 'remove', 'rollback');
    -- A document without a version may be from any release. A delta need not repeat the version.
    v_is_old  constant boolean := coalesce(
        kl_internal.omits_copies(p_version.terraform_version),
        p_version.source in ('http_backend', 'import')
    );
    -- Commands such as state mv and init -migrate-state evaluate nothing. Their locks say so.
    v_is_applied constant boolean := p_version.source not in ('refresh', 'edit')
        and not p_version.encrypted
        and coalesce(p_version.operation, '') !~ '^(state-|migration |(un)?taint$|import$)';
begin
    if v_is_copy then
        update kl_internal.objects as opened
        set untraced = true
        where opened.state_id = p_version.state_id and opened.opened_no = p_version.version_no
            and exists (
                select
                from kl_internal.objects as original
                where original.untraced
                    and hashtext(original.body::text) = hashtext(opened.body::text)
                    and original.body::text = opened.body::text
                offset 0  -- forces an index lookup, whatever the row estimates
            );
    elsif v_is_applied and not v_is_old then
        update kl_internal.objects as kept
        set untraced = false
        where kept.state_id = p_version.state_id and kept.untraced and kept.path <@ p_scopes
            and kept.opened_no <= p_version.version_no
            and (kept.closed_no is null or kept.closed_no > p_version.version_no);
        if found then
            perform kl_internal.invalidate_states(array[p_version.state_id]);
        end if;
    elsif v_is_old or exists (
        select
        from kl_internal.objects as replaced
        where replaced.state_id = p_version.state_id and replaced.untraced
            and replaced.closed_no = p_version.version_no
    ) then
        update kl_internal.objects as opened
        set untraced = true
        where opened.state_id = p_version.state_id and opened.opened_no = p_version.version_no;
    end if;
end;
$$;

-- Flag the history of an earlier release, by replaying its versions. Their scopes were not
-- recorded, so only a document of a state without slices clears a flag.
create or replace function kl_internal.flag_stored_untraced()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_old_states constant uuid[] := array(
        select distinct version.state_id
        from kl_internal.state_versions as version
        where kl_internal.omits_copies(version.terraform_version) is not false
    );
    v_version kl_internal.state_versions;
begin
    for v_version in
        select version.*
        from kl_internal.state_versions as version
        where v_old_states <> '{}' and version.state_id in (
            select unnest(v_old_states)
            union
            select move.state_id from kl_internal.state_versions as move where move.source = 'move'
        )
        -- An imported version has the time of its source, which need not increase.
        order by
            max(version.created_at) over (
                partition by version.state_id order by version.version_no
            ),
            version.version_no
    loop
        perform kl_internal.flag_untraced(v_version, case
            when v_version.source in ('http_backend', 'import') and not exists (
                select from kl_internal.slices as slice where slice.state_id = v_version.state_id
            ) then kl_internal.all_paths()
            else '{}'
        end);
    end loop;
end;
$$;

-- Whether a version is anything but 0.15 or later. Inlined.
create or replace function kl_internal.omits_copies(p_terraform_version text)
returns boolean
language sql immutable parallel safe
as $$
    select p_terraform_version operator(pg_catalog.!~) '^v?(0\.15|[1-9]\d*)(\.|$)';
$$;

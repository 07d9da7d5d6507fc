-- Terraform before 0.15 did not propagate sensitivity from a provider's secret to the resources
-- that use it. So any string that it saved may be a copy of a secret, which no schema can detect.
-- Its objects get the flag untraced, which masks all their strings until a later release has
-- applied and saved them.

-- Set or clear the flag untraced for a new version. An apply by Terraform 0.15 or later clears the
-- flag within p_scopes, the addresses that the client could write. All new rows get the flag if an
-- older release wrote them, or if a write such as a refresh replaced a flagged row without
-- evaluating the configuration.
create or replace function kl_internal.flag_untraced(
    p_version kl_internal.state_versions,
    p_scopes  kl_internal.paths
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_is_copy constant boolean := p_version.source in ('move', 'remove', 'rollback');
    -- An uploaded or imported state without a Terraform version may be from any release, so it
    -- counts as old. A delta commit may omit the version, and does not count as old.
    v_is_old  constant boolean := coalesce(
        kl_internal.omits_copies(p_version.terraform_version),
        p_version.source in ('http_backend', 'import')
    );
    -- Whether Terraform evaluated the configuration for this version, which is what adds the
    -- missing marks. Commands such as state mv and import (OperationTypeInvalid) do not.
    v_is_applied constant boolean := p_version.source not in ('refresh', 'edit')
        and not p_version.encrypted
        and coalesce(p_version.operation, '') !~ '^(state-|migration |(un)?taint$|.*Invalid$)';
begin
    if v_is_copy then
        -- These operations only copy stored objects. Flag a new row if a flagged row, in any state,
        -- has the same body.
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
        perform kl_internal.trace_secrets(p_version, p_scopes);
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

-- Clear the flag untraced on the objects in p_scopes, which Terraform 0.15 or later has now saved.
-- First mark each string that contains a secret of one of its object's dependencies, because
-- Terraform may not have evaluated and marked every object. An apply may be targeted or unfinished,
-- and for a state imported from another backend, no lock tells which Terraform command wrote it.
create or replace function kl_internal.trace_secrets(
    p_version kl_internal.state_versions,
    p_scopes  kl_internal.paths
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := p_version.state_id;
    v_no       constant bigint := p_version.version_no;
    v_saved    constant bigint[] := array(
        select saved.id
        from kl_internal.objects as saved
        where saved.state_id = v_state_id and saved.untraced and saved.path <@ p_scopes
            and saved.opened_no < v_no and (saved.closed_no is null or saved.closed_no >= v_no)
    );
    v_secrets  jsonb;
    v_paths    text[];
begin
    if v_saved = '{}' then
        return;
    end if;
    v_secrets := kl_internal.secrets_by_address(v_state_id);
    with added as (
        insert into kl_internal.sensitive_marks (state_id, config_path, digest, marks)
        select
            v_state_id, content.config_path, kl_internal.mark_digest(copies.marks, null, null),
            copies.marks
        from unnest(v_saved) as saved (id)
        cross join lateral kl_internal.content_of(v_state_id, saved.id) as content
        cross join lateral kl_internal.marks_of_secrets(content.document -> 'attributes', array(
            select jsonb_array_elements_text(v_secrets -> (dependency.value #>> '{}'))
            from kl_internal.dependency_sets as list
            cross join lateral kl_internal.members(kl_internal.projected(list.dependencies))
                as dependency
            where list.state_id = v_state_id and list.digest = content.dependencies
        )) as copies (marks)
        where copies.marks <> '[]'
        on conflict do nothing
        returning config_path
    )
    select array_agg(added.config_path) into v_paths from added;
    if v_paths is not null then
        perform kl_internal.follow_marks(v_state_id, v_paths);
    end if;
    update kl_internal.objects as kept
    set untraced = false
    where kept.state_id = v_state_id and kept.id = any (v_saved)
        and kept.closed_no is distinct from v_no;
    perform kl_internal.invalidate_states(array[v_state_id]);
end;
$$;

-- Return the secrets that the resources of a state have ever had, as a JSON object that maps each
-- block's address to an array of strings.
create or replace function kl_internal.secrets_by_address(p_state_id uuid)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_object_agg(kl_internal.path_address(resource.config_path), array(
        select distinct unnest(kl_internal.secret_forms(secret.value))
        from kl_internal.masked_strings(p_state_id, resource.ids) as secret (value)
    ))
    from (
        select content.config_path, array_agg(content.id) as ids
        from kl_internal.contents as content
        where content.state_id = p_state_id
            and (kl_internal.known_secrets() ? content.type or '[]' <> any (content.marks))
        group by content.config_path
    ) as resource;
$$;

-- Whether a Terraform version is older than 0.15 or unrecognized, so that copies of secrets may
-- lack marks. Null if the version is null. Inlined.
create or replace function kl_internal.omits_copies(p_terraform_version text)
returns boolean
language sql immutable parallel safe
as $$
    select p_terraform_version operator(pg_catalog.!~) '^v?(0\.15|[1-9]\d*)(\.|$)';
$$;

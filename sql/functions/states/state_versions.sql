create or replace view kl.state_versions
with (security_barrier)
as
select
    v.id as version_id, v.state_id, s.name as state_name, v.version_no, v.serial, v.lineage,
    v.source, v.operation, v.actor, v.principal, v.run_id, v.terraform_version, v.object_count,
    v.output_count, v.encrypted, v.pruned, v.created_at,
    v.version_no = s.version_no and s.deleted_at is null as is_current,
    v.id, v.encrypted as opaque, s.deleted_at as state_deleted_at,
    v.version_no = 1 and exists (
        select from kl_internal.unknown_histories as unknown where unknown.state_id = v.state_id
    ) as follows_unknown_history
from kl_internal.permitted_states as s
join kl_internal.state_versions as v on v.state_id = s.id
where case
    -- If a state was deleted and imported again, omit the deleted copy's version if the new copy
    -- has the same version with a date that is not later (has_its_date).
    when s.deleted_at is not null and (v.state_id, v.version_no) in (
        select repeat.deleted_id, repeat.deleted_no
        from kl_internal.repeated_versions() as repeat
        where repeat.has_its_date
    ) then null
    else true
end is not null;  -- the "case" keeps the condition from lowering the planner's row estimate

comment on view kl.state_versions is
'One row for each version of each state, also of a deleted one: who wrote it, when, and how.

"select v.raw_state from state_versions as v" gives the documents, with secrets masked.';
comment on column kl.state_versions.version_no is
'Kilolock''s version number: 1, 2, 3 and so on for each state.';
comment on column kl.state_versions.id is 'The same as version_id.';
comment on column kl.state_versions.opaque is 'The same as encrypted.';
comment on column kl.state_versions.pruned is
'Whether kl prune has removed the version''s contents.';
comment on column kl.state_versions.serial is
'Terraform''s counter in the state document. It may repeat or decrease.';
comment on column kl.state_versions.operation is
'The operation that Terraform''s lock names, such as OperationTypeApply. terraform import reports
OperationTypeInvalid. replace: kl apply has replaced objects with equal ones, so the document is
unchanged.';
comment on column kl.state_versions.run_id is
'The ID of Terraform''s lock, or of a run. All versions that one apply saved share it.';
comment on column kl.state_versions.version_id is 'The ID of the version.';
comment on column kl.state_versions.state_id is 'The ID of the state. Join views on it.';
comment on column kl.state_versions.state_name is 'The name of the state within its environment.';
comment on column kl.state_versions.created_at is
'When the version was written. An imported version has its original date.';
comment on column kl.state_versions.source is
'The kind of write: apply, http_backend, import, refresh, move, remove, rollback or edit.';
comment on column kl.state_versions.actor is
'Who wrote the version. unknown for a version that was imported from another backend.';
comment on column kl.state_versions.lineage is 'Terraform''s ID of the state document.';
comment on column kl.state_versions.terraform_version is
'The release of Terraform or OpenTofu that wrote the version.';
comment on column kl.state_versions.object_count is
'The number of resource objects, including data sources and deposed objects.';
comment on column kl.state_versions.output_count is 'The number of outputs.';
comment on column kl.state_versions.principal is
'The token or database role that stored the version, which for an import is not its author.';
comment on column kl.state_versions.encrypted is 'Whether the client encrypted the version.';
comment on column kl.state_versions.is_current is
'Whether this is the latest version of a state that is not deleted.';
comment on column kl.state_versions.state_deleted_at is
'When the state was deleted. Null if it exists.';
comment on column kl.state_versions.follows_unknown_history is
'Whether this is the oldest stored version of a state that had earlier ones in another backend.';

create or replace function kl.raw_state(p_version kl.state_versions)
returns jsonb
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_version kl_internal.state_versions%rowtype;
begin
    -- Look the version up again by its ID, among the states that the caller may read, because a
    -- caller can forge p_version.
    select v.* into v_version
    from kl_internal.state_versions as v
    join kl_internal.permitted_states as s on s.id = v.state_id
    where v.id = p_version.version_id;
    if v_version.pruned and not kl_internal.needs_exact_versions() then
        perform kl_internal.warn_of_omission(p_version.state_name, 'pruned');
        return null;
    elsif not found or v_version.pruned then
        raise exception using
            errcode = 'KL202', message = format('version %s not found', p_version.version_id),
            detail = json_build_object('version_id', p_version.version_id);
    elsif v_version.encrypted then
        raise exception using
            errcode = 'KL002', detail = json_build_object('version_id', v_version.id),
            message = 'this state is encrypted by its client; use: kl state pull';
    end if;
    return kl_internal.masked_document(v_version);
exception
    when program_limit_exceeded then
        raise exception using
            errcode = 'KL002', detail = json_build_object('version_id', v_version.id),
            message = 'the document is too large for one value (256 MB); use: kl state pull';
end;
$$;

comment on function kl.raw_state(kl.state_versions) is
'Show the document of a version, with secrets masked: "select v.raw_state from state_versions as v".

The providers'' private data and resource identities are left out. For a pruned version, the result
is null, with a warning.
Raises: KL002 (encrypted by the client, or over 256 MB), KL101, KL202.
Tags: analysts, report.';

-- Return the state document of a version, with secrets masked.
create or replace function kl_internal.masked_document(p_version kl_internal.state_versions)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with contents as materialized (
        select c.*
        from kl_internal.contents as c
        where c.state_id = p_version.state_id and c.opened_no <= p_version.version_no
            and (c.closed_no is null or c.closed_no > p_version.version_no)
    )
    select jsonb_build_object(
        'version', 4, 'terraform_version', p_version.terraform_version, 'serial', p_version.serial,
        'lineage', p_version.lineage,
        'outputs', (
            select coalesce(jsonb_object_agg(
                c.name, jsonb_build_object(
                    'value', c.attributes, 'type', c.document -> 'type',
                    'sensitive', c.document @> '{"sensitive": true}'
                )
            ), '{}')
            from contents as c
            where c.mode = 'output'
        ),
        'resources', (
            select coalesce(jsonb_agg(r.resource order by r.path), '[]')
            from (
                select min(c.path) as path, jsonb_strip_nulls(jsonb_build_object(
                    'module', c.module, 'mode', c.mode, 'type', c.type, 'name', c.name,
                    'provider', c.provider
                )) || jsonb_build_object('instances', jsonb_agg(
                    jsonb_strip_nulls(jsonb_build_object(
                        'index_key', kl_internal.projected(c.index_key::json), 'deposed', c.deposed,
                        'status', c.document -> 'status',
                        'schema_version', c.document -> 'schema_version'
                    )) || jsonb_build_object('attributes', c.attributes)
                    order by c.path
                )) as resource
                from contents as c
                where c.mode <> 'output'
                group by c.module, c.mode, c.type, c.name, c.provider
            ) as r
        )
    );
$$;

create or replace function kl.migrate_version(
    p_state             text,
    p_serial            numeric,
    p_lineage           text,
    p_terraform_version text,
    p_rest              json,
    p_digests           uuid[],
    p_origin            text,
    p_revision          text,
    p_written_at        timestamptz,
    p_after             text,
    p_is_latest         boolean
)
returns table (outcome text, version_id uuid, version_no bigint, serial numeric)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_lock_id constant text := kl_internal.import_lock_id();
    v_state   kl_internal.states%rowtype := kl_internal.lock_state_row(p_state, true);
    v_before  kl_internal.state_versions%rowtype := kl_internal.current_version(v_state.id);
    v_written record;
begin
    perform kl_internal.lock_for_import(p_state, p_origin, p_revision, p_after);
    -- Record the origin, the state's location in the other backend, before the write. The write
    -- needs it to mask this state's secrets in the states that read that location.
    if v_state.origin is distinct from p_origin then
        update kl_internal.states as s set origin = p_origin where s.id = v_state.id;
        perform kl_internal.record_locations(v_state.id, p_origin);
    end if;
    -- Force the write, because the imported history may itself contain a forced push.
    select w.* into v_written
    from kl.write_state(
        p_state, p_serial, p_lineage, p_terraform_version, p_rest, p_digests, 'import',
        p_lock_id => v_lock_id, p_force => true
    ) as w;
    if v_written.outcome = 'unchanged' and v_before.is_mirror_refresh then
        -- Write a version for the import, although a refresh of the mirrored state has already
        -- stored the same content. The history skips the versions that a refresh of a mirror
        -- writes, so it would miss this change.
        select 'written'::text as outcome, w.id as version_id, w.version_no, w.serial::numeric
        into v_written
        from kl_internal.write_version(
            v_state.id,
            kl_internal.new_origin(p_source => 'import', p_operation => 'migrate'),
            '{}', '{}',
            kl_internal.new_document_head(p_serial => p_serial)
        ) as w;
    end if;
    if v_written.version_no > v_state.version_no then
        perform kl_internal.date_import(v_state.id, p_written_at);
        perform kl_internal.continue_deleted_import(kl_internal.current_version(v_state.id));
    end if;
    perform kl_internal.record_event(v_state.id, 'migrate', json_build_object(
        'origin', p_origin, 'revision', p_revision, 'written_at', p_written_at,
        'is_latest', p_is_latest, 'version_no', v_written.version_no
    ));
    if p_is_latest then
        perform kl.unlock_state(p_state, v_lock_id);
    end if;
    return query
    select v_written.outcome, v_written.version_id, v_written.version_no, v_written.serial;
end;
$$;

comment on function kl.migrate_version(
    text, numeric, text, text, json, uuid[], text, text, timestamptz, text, boolean
) is
'Import a version from another backend with its original date, unless the state has been changed in
Kilolock since the last import.

Versions that only refreshes wrote do not block the import. Their drift stays open, unless Terraform
has given the argument a new value since the previous import. The document is staged as for
kl.write_state. p_origin: the state''s location in the other backend. p_revision: the version''s ID
in that backend. p_after: the revision that was imported last. The state stays locked until a call
sets p_is_latest, so that Terraform cannot plan from a partial history.
Locks: state row. Raises: KL001, KL101, KL102, KL206, KL302, KL303, KL307.
Tags: private, direct.';

-- Check that p_revision, a version's ID in the backend at p_origin, may be imported next, and lock
-- the state for the import. p_after is the revision that the client believes was imported last.
-- Raises: KL302, KL303.
create or replace function kl_internal.lock_for_import(
    p_state    text,
    p_origin   text,
    p_revision text,
    p_after    text
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_status record;
    v_holder json;
begin
    select status.* into v_status from kl.migration_status(p_state, p_origin) as status;
    if v_status.refusal is not null and not v_status.only_refreshed then
        raise exception using errcode = 'KL302', detail = '{}', message = v_status.refusal;
    elsif v_status.revision is distinct from p_after
        and v_status.revision is distinct from p_revision  -- allows a retry of the last import
    then
        raise exception using
            errcode = 'KL302', detail = '{}',
            message = 'another migration or a deletion changed this state; run the command again';
    end if;
    v_holder := kl.lock_state(p_state, json_build_object(
        'ID', kl_internal.import_lock_id(), 'Operation', 'migrate', 'Who', kl_internal.actor()
    ));
    if v_holder is not null then
        raise exception using
            errcode = 'KL303', detail = json_build_object('lock', v_holder),
            message = format('locked in Kilolock by %s', v_holder ->> 'Who');
    end if;
end;
$$;

create or replace function kl.imported_revisions(p_state text)
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read')).id;
begin
    return array(
        select event.detail ->> 'revision'
        from kl_internal.events as event
        where event.state_id = v_state_id and event.kind = 'migrate'
        order by event.id
    );
end;
$$;

comment on function kl.imported_revisions(text) is
'List the revisions (version IDs in another backend) that were imported into a state, oldest first.

If that backend has revisions that are not in this list, an import reports them as missing history.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

create or replace function kl.migration_status(p_state text, p_origin text)
returns table (
    revision       text,
    written_at     timestamptz,
    is_latest      boolean,
    refusal        text,
    only_refreshed boolean,
    origin         text,
    is_empty       boolean,
    was_planned    boolean,
    is_restorable  boolean
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place record := kl_internal.find_place(p_state, 'state:read');
begin
    return query
    select
        case when i.origin = p_origin then i.revision end,
        i.written_at,
        i.is_latest,
        case
            when i.origin is null
                then 'Kilolock already has a state of this name; use -prefix or -exclude'
            when i.origin <> p_origin then format(
                'this state was imported from %s; use -prefix or -exclude. If it has moved here '
                    'and is not in use in Kilolock, run kl delete and import again',
                i.origin
            )
            when i.has_advanced then format(
                'the state has advanced in Kilolock since v%s, and the source has changed, '
                    'too; to keep this state, use -exclude; to replace it with the source, '
                    'run kl delete and import again',
                i.version_no
            )
        end,
        coalesce(i.origin = p_origin, false) and i.only_refreshed,
        i.origin,
        not c.encrypted and c.object_count + c.output_count = 0,
        i.is_latest and kl_internal.was_planned(s.id),
        i.is_latest and i.only_refreshed and (kl_internal.is_mirrored(s.id) or not exists (
            select
            from kl_internal.state_versions as later
            where later.state_id = s.id and later.version_no > i.version_no
                and not later.is_mirror_refresh
        ))
    from kl_internal.states as s
    join kl_internal.state_versions as c on c.state_id = s.id and c.version_no = s.version_no
    join kl_internal.last_imports as i on i.state_id = s.id
    where s.environment_id = v_place.environment_id and s.name = v_place.name
        and s.deleted_at is null;
end;
$$;

comment on function kl.migration_status(text, text) is
'Show the last revision (version ID) that was imported from p_origin, a location in another backend.

There is no row if the state does not exist. refusal: why kl.migrate_version refuses another
revision, or null. The refusal does not apply if only_refreshed is true, which means that only
refreshes have written since the import. origin: the location that the state was imported from,
regardless of p_origin. is_empty: the state has no resources and no outputs. was_planned: a root
module has locked or planned it in Kilolock, so kl mirror no longer updates it. is_restorable: only
refreshes of a mirror have written since the import, so the same revision may be imported again to
overwrite their changes. was_planned and is_restorable can be true only if the import has finished
(is_latest).
Raises: KL001, KL101, KL102, KL206, KL310.
Tags: private.';

create or replace function kl.external_state_reads()
returns table (
    state     text,
    address   text,
    backend   text,
    location  text,
    workspace text,
    linked    boolean,
    arguments jsonb
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:read');
    return query
    select
        s.name, r.address, r.attributes ->> 'backend',
        coalesce(
            coalesce(c.config ->> 'bucket', c.config ->> 'container_name') || '/'
                || coalesce(c.config ->> 'key', c.config ->> 'prefix'),
            c.config ->> 'path',
            case when r.attributes ->> 'backend' in ('remote', 'cloud', 'http')
                then kl_internal.read_location(jsonb_build_object('attributes', r.attributes), null)
            end
        ),
        r.attributes ->> 'workspace',
        exists (
            select
            from kl_internal.objects as o
            join kl_internal.states as t on t.id = o.state_id
            join kl_internal.state_locations as u
                on u.location = kl_internal.read_location(kl_internal.projected(o.body), t.origin)
            where o.state_id = r.state_id and o.path = kl_internal.address_path(r.address)
                and o.closed_no is null and not (kl_internal.current_version(u.state_id)).encrypted
        ),
        (
            select coalesce(jsonb_object_agg(a.name, c.config -> a.name), '{}')
            from unnest(array[
                'bucket', 'storage_account_name', 'container_name', 'key', 'prefix', 'path',
                'workspace_key_prefix', 'workspace_dir', 'hostname', 'organization', 'workspaces',
                'address'
            ]) as a (name)
            where c.config ? a.name
        )
    from kl_internal.secured_resources as r
    join kl.list_states() as s on s.state_id = r.state_id
    cross join coalesce(r.attributes #> '{config,value}', r.attributes -> 'config') as c (config)
    where r.mode = 'data' and r.type = 'terraform_remote_state'
        and (r.state_id, r.address) not in (
            select k.state_id, k.address
            from kl_internal.current_resources as k
            where k.type = 'terraform_remote_state' and k.reads_state is not null
        )
        -- Also leave out the data sources with a Kilolock URL whose states are in other databases.
        -- kl_internal.current_resources covers only this database.
        and kl_internal.read_state_url(c.config ->> 'address') is null
        -- Leave out a data source for which kl has recorded a Kilolock URL since it was stored.
        and not kl_internal.is_superseded_read(r.state_id, r.address, r.create_version_no)
    union all
    select
        state.name, reader.address, reader.type,
        (reader.attributes ->> 'organization') || '/' || (reader.attributes ->> 'workspace'),
        reader.attributes ->> 'workspace', null,
        jsonb_build_object('organization', reader.attributes -> 'organization')
    from kl_internal.secured_resources as reader
    join kl.list_states() as state on state.state_id = reader.state_id
    where reader.mode = 'data' and reader.type = 'tfe_outputs'
    order by 1, 2;
end;
$$;

comment on function kl.external_state_reads() is
'List the terraform_remote_state and tfe_outputs data sources that are not known to read from
Kilolock.

After a migration they return stale values. location: BUCKET/KEY, a path, or as in
kl.unlinked_reads. linked: an unencrypted state was imported from there, so its sensitive outputs
are masked in this reader. arguments: the part of its config that selects the state, without
credentials. For a tfe_outputs data source, backend is "tfe_outputs" and location is
ORGANIZATION/WORKSPACE. Its linked is null, because its provider already marks the secrets as
sensitive.
Raises: KL101, KL102.
Tags: private, report.';

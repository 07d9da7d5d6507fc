-- An import finding is a note about one file in the old backend, such as "not imported". It is
-- stored so that a mirror prints it only once, queries can warn of missing data, and kl migrate
-- switch knows of the old backend's locks without contacting it.

create or replace function kl.import_findings()
returns table (state text, origin text, cause text, detail text, source text, revision text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:read');
    return query
    select
        finding.short_name, finding.origin, finding.cause, finding.detail, finding.source,
        finding.revision
    from kl.source_findings as finding
    order by finding.short_name, finding.origin, finding.cause;
end;
$$;

comment on function kl.import_findings() is
'List the rows of kl.source_findings, for the next import.

Raises: KL101, KL102.
Tags: private.';

create or replace view kl.source_findings
with (security_barrier)
as
select
    state.id as state_id, state.name as state_name, finding.origin, finding.cause, finding.detail,
    finding.source, finding.revision, environment.state_prefix || state.name as short_name
from kl_internal.visible_states as state
join kl_internal.import_findings as finding on finding.state_id = state.id
left join kl_internal.named_environments as environment on environment.id = state.environment_id;

comment on view kl.source_findings is
'One row for each thing that the last import has reported about a file, such as a lock or a backup.

state_name: the name that the file has or would get. origin: the location of the file. source: the
location and -prefix of the import. revision: the file''s revision, if it is not a valid state. The
findings that make query results incomplete are also in kl.incomplete_states.';

create or replace function kl.record_finding(
    p_state    text,
    p_origin   text,
    p_cause    text,
    p_detail   text,
    p_source   text,
    p_revision text default null
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state constant kl_internal.states := kl_internal.lock_state_row(p_state, true);
begin
    if (octet_length(p_origin) <= 2500) is not true or p_source is null or not exists (
        select from kl_internal.finding_causes as known where known.cause = p_cause
    ) then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'a finding needs a known cause, a source, and an origin of up to 2500 bytes';
    end if;
    delete from kl_internal.import_findings as finding
    where finding.state_id = v_state.id and finding.origin = p_origin and finding.cause = p_cause;
    if p_detail is not null then
        insert into kl_internal.import_findings (state_id, origin, cause, detail, source, revision)
        values (v_state.id, p_origin, p_cause, p_detail, p_source, p_revision);
    elsif not exists (
        select from kl_internal.import_findings as finding where finding.state_id = v_state.id
    ) then
        perform kl_internal.forget_unwritten(v_state);
    end if;
end;
$$;

comment on function kl.record_finding(text, text, text, text, text, text) is
'Store a row of kl.source_findings, or remove it if p_detail is null. The state need not exist.

Locks: state row. Raises: KL001, KL101, KL102, KL206.
Tags: private, repeatable.';

-- The causes of import findings. remedy is null if the cause does not make query results
-- incomplete. affects_present, affects_history: queries of current objects, or of past ones, get a
-- warning. ends_with_move: the finding no longer matters once the state is in use in Kilolock.
create or replace view kl_internal.finding_causes as
select known.*
from (
    values
        ('not imported', true, true, false, 'correct the file or its permissions, or -exclude it'),
        ('not updated', true, true, true, 'remove the cause, and repeat the import'),
        (
            'not listed', false, false, false,
            'if you use Terraform workspaces, allow the import to list their prefix'
        ),
        (
            'missing history', false, true, false,
            'make the versions readable, run kl delete, and import again without -no-history'
        ),
        (
            'locked in the source', false, false, true,
            'wait for Terraform, or release a stale lock with terraform force-unlock'
        ),
        (
            'not recognized', false, false, false,
            'if the file is a state, correct it or its permissions; otherwise -exclude it'
        ),
        ('excluded', false, false, true, 'import the state again, or run kl delete'),
        ('backup', false, false, false, null),
        ('copy', false, false, false, null),
        ('left the source', false, false, false, null),
        ('unlinked reader', false, false, false, null)
) as known (cause, affects_present, affects_history, ends_with_move, remedy);

-- The findings that are rows of kl.incomplete_states.
create or replace view kl_internal.import_gaps as
select
    state.id as state_id, state.name as state_name, state.environment_id, finding.cause,
    null::bigint as objects, known.remedy,
    string_agg(finding.origin || ': ' || finding.detail, '; ' order by finding.origin) as detail,
    known.affects_present, known.affects_history
from kl_internal.import_findings as finding
join kl_internal.visible_states as state on state.id = finding.state_id
join kl_internal.finding_causes as known on known.cause = finding.cause
where known.remedy is not null
    and (not known.ends_with_move or kl_internal.is_mirrored(state.id))
group by
    state.id, state.name, state.environment_id, finding.cause, known.remedy, known.affects_present,
    known.affects_history;

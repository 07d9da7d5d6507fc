create or replace function kl.set_tag(p_state text, p_tag text, p_version text default 'current')
returns table (version_no bigint, previous_version_no bigint)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(p_state);
begin
    if coalesce(p_tag, '') !~ '^[^[:space:]@]([^[:cntrl:]]{0,126}[^[:space:]])?$'
        or p_tag ~* '^(v?\d+|[0-9a-f]{8}(-[0-9a-f-]{0,27})?|current|previous)$'
        or kl_internal.read_time(p_tag) is not null
    then
        raise exception using
            errcode = 'KL001', detail = json_build_object('tag', left(p_tag, 200)),
            message = format(
                'invalid tag "%s": use 1 to 128 characters, without leading or trailing spaces; a '
                    'tag must not look like a version reference, such as 12, v12, @1, current or a '
                    'timestamp', left(p_tag, 200)
            );
    end if;
    version_no := kl_internal.find_version(v_state, p_version);
    select t.version_no into previous_version_no
    from kl_internal.version_tags as t
    where t.state_id = v_state.id and t.tag = p_tag;
    insert into kl_internal.version_tags as t (state_id, tag, version_no, actor, principal)
    values (
        v_state.id, p_tag, set_tag.version_no, kl_internal.actor(), (kl_internal.caller()).principal
    )
    on conflict on constraint version_tags_pkey do update
    set version_no = excluded.version_no, actor = excluded.actor, principal = excluded.principal,
        created_at = excluded.created_at;
    perform kl_internal.record_event(v_state.id, 'tag_set', json_build_object(
        'tag', p_tag, 'version_no', version_no, 'previous_version_no', previous_version_no
    ));
    return next;
end;
$$;

comment on function kl.set_tag(text, text, text) is
'Tag a version of a state with a name.

An existing tag is moved; previous_version_no is the version that it named before. p_version: as for
kl.version_no.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL202, KL206.
Tags: private.';

create or replace function kl.unset_tag(p_state text, p_tag text)
returns bigint
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state      kl_internal.states%rowtype := kl_internal.lock_state_row(p_state);
    v_version_no bigint;
begin
    delete from kl_internal.version_tags as t
    where t.state_id = v_state.id and t.tag = p_tag
    returning t.version_no into v_version_no;
    if not found then
        raise exception using
            errcode = 'KL202',
            message = format('state "%s" has no tag "%s"', p_state, left(p_tag, 200)),
            detail = json_build_object('state', p_state, 'tag', left(p_tag, 200));
    end if;
    perform kl_internal.record_event(
        v_state.id, 'tag_unset', json_build_object('tag', p_tag, 'version_no', v_version_no)
    );
    return v_version_no;
end;
$$;

comment on function kl.unset_tag(text, text) is
'Remove a tag from a state.

Returns the version_no that the tag named.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL202, KL206.
Tags: private.';

create or replace view kl.version_tags
with (security_barrier)
as
select
    s.id as state_id, s.name as state_name, t.tag, t.version_no, v.id as version_id, v.serial,
    t.actor, t.principal, t.created_at
from kl_internal.visible_states as s
join kl_internal.version_tags as t on t.state_id = s.id
join kl_internal.state_versions as v on v.state_id = t.state_id and v.version_no = t.version_no;

comment on view kl.version_tags is
'One row for each tag, a name that a user gave to a version of a state.';

create or replace function kl.list_tags(p_state text)
returns table (tag text, version_no bigint, serial numeric, actor text, created_at timestamptz)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := kl.state_id(p_state);
begin
    return query
    select t.tag, t.version_no, t.serial, t.actor, t.created_at
    from kl.version_tags as t
    where t.state_id = v_state_id
    order by t.version_no desc, t.tag;
end;
$$;

comment on function kl.list_tags(text) is
'List the tags of a state, newest version first.

Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts, report.';

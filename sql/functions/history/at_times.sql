-- These overloads take a timestamptz, such as now() - interval '7 days', in place of a version
-- reference. They convert it with to_json, which writes ISO 8601 whatever the session's DateStyle.
-- A null argument gives no rows. Each repeats the columns of the function that it calls, because a
-- named row type would change the result type of a public function.

create or replace function kl.diff_versions(
    p_state text,
    p_from  timestamptz,
    p_to    text default 'current'
)
returns table (
    change           text,
    address          text,
    deposed_key      text,
    type             text,
    changed_parts    text[],
    changes          jsonb,
    other_changes    jsonb,
    path             text,
    previous_address text
)
language sql stable strict
as $$
    select * from kl.diff_versions(p_state, pg_catalog.to_json(p_from) #>> '{}', p_to);
$$;

comment on function kl.diff_versions(text, timestamptz, text) is
'Compare a state as it was at a time with one of its versions.

Raises: KL001, KL101, KL102, KL201, KL202, KL206.
Tags: analysts, direct.';

create or replace function kl.diff_versions(
    p_state text,
    p_from  timestamptz,
    p_to    timestamptz
)
returns table (
    change           text,
    address          text,
    deposed_key      text,
    type             text,
    changed_parts    text[],
    changes          jsonb,
    other_changes    jsonb,
    path             text,
    previous_address text
)
language sql stable strict
as $$
    select * from kl.diff_versions(p_state, p_from, pg_catalog.to_json(p_to) #>> '{}');
$$;

comment on function kl.diff_versions(text, timestamptz, timestamptz) is
'Compare a state as it was at two times.

Raises: KL001, KL101, KL102, KL201, KL202, KL206.
Tags: analysts, direct.';

create or replace function kl.diff_versions(
    p_state text,
    p_from  text,
    p_to    timestamptz
)
returns table (
    change           text,
    address          text,
    deposed_key      text,
    type             text,
    changed_parts    text[],
    changes          jsonb,
    other_changes    jsonb,
    path             text,
    previous_address text
)
language sql stable strict
as $$
    select * from kl.diff_versions(p_state, p_from, pg_catalog.to_json(p_to) #>> '{}');
$$;

comment on function kl.diff_versions(text, text, timestamptz) is
'Compare a version of a state with the state as it was at a time.

Raises: KL001, KL101, KL102, KL201, KL202, KL206.
Tags: analysts, direct.';

create or replace function kl.resources_at(p_state text, p_version timestamptz)
returns table (
    address            text,
    deposed_key        text,
    module             text,
    mode               text,
    type               text,
    name               text,
    index_key          jsonb,
    provider           text,
    tainted            boolean,
    attributes         jsonb,
    create_version_no  bigint,
    path               text
)
language sql stable strict
as $$
    select * from kl.resources_at(p_state, pg_catalog.to_json(p_version) #>> '{}');
$$;

comment on function kl.resources_at(text, timestamptz) is
'List the resources of a state as they were at a time, with secrets masked.

Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts, direct.';

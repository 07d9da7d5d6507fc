create or replace function kl.version_author(p_state text, p_version text default 'current')
returns table (
    token_name text, person text, git_commit text, ci_run text, proven text[], person_id text,
    author text, bypassed_policies text[]
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id   uuid := kl.state_id(p_state);
    v_version_no bigint := kl.version_no(p_state, p_version);
begin
    return query
    select
        a.*, kl_internal.author_name(v.imported, v.identity, v.actor),
        kl_internal.bypassed_policies(v.state_id, v.version_no)
    from kl_internal.state_versions as v
    cross join lateral kl_internal.author_of(v) as a
    where v.state_id = v_state_id and v.version_no = v_version_no;
end;
$$;

comment on function kl.version_author(text, text) is
'Show who wrote a version: the name of the token, the person, the git commit and the CI run.

proven: the names of the columns that an identity provider has verified. The client reported the
others. person_id: the verified OpenID Connect claim oid or sub. It is set only if person comes from
the claim preferred_username, which does not count as proven. author: the person, or the name of the
token if no person is known. bypassed_policies: as in kl.activity.
Raises: KL001, KL101, KL102, KL201, KL202, KL206.
Tags: analysts, report.';

-- Return the row of kl.version_author for a version. Versions written before the schema migration
-- sign_in recorded only the ID of their token, so the token's name is looked up. Inlined.
create or replace function kl_internal.author_of(p_version kl_internal.state_versions)
returns table (
    token_name text, person text, git_commit text, ci_run text, proven text[], person_id text
)
language sql stable
as $$
    select
        coalesce(p_version.identity ->> 'token_name', (
            select t.name
            from kl_internal.tokens as t
            where t.id = kl_internal.uuid_or_null(substr(p_version.principal, length('token:') + 1))
        )),
        coalesce(p_version.identity ->> 'username', p_version.identity ->> 'person', case
            when starts_with(p_version.actor, 'token:') and p_version.identity is not null
                then 'unknown'
            else p_version.actor
        end),
        coalesce(p_version.identity ->> 'git_commit', a.git_commit),
        coalesce(p_version.identity ->> 'ci_run', a.info ->> 'ci_run'),
        array(
            select case
                when c.name = 'person' and p_version.identity ? 'username' then 'person_id'
                else c.name
            end
            from unnest('{person,git_commit,ci_run}'::text[]) as c (name)
            where p_version.identity ? c.name
        ),
        case when p_version.identity ? 'username' then p_version.identity ->> 'person' end
    from (select kl_internal.uuid_or_null(p_version.run_id)) as r (id)
    left join kl_internal.apply_runs as a on a.state_id = p_version.state_id and a.id = r.id
    where not p_version.imported
    union all
    -- For an imported version, return only the actor. Its token and identity are the importer's,
    -- not the author's.
    select null, p_version.actor, null, null, '{}', null
    where p_version.imported;
$$;

-- The enforced policies that a version has bypassed, or null.
create or replace function kl_internal.bypassed_policies(p_state_id uuid, p_version_no bigint)
returns text[]
language plpgsql stable strict
security definer  -- analysts call it through kl.activity
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select array(select jsonb_array_elements_text(event.detail -> 'policies'))
        from kl_internal.events as event
        where event.state_id = p_state_id and event.kind = 'bypass_policy'
            and event.detail ->> 'version_no' = p_version_no::text
    );
end;
$$;

create or replace function kl.add_policy(
    p_name        text,
    p_statement   text,
    p_advisory    boolean default false,
    p_environment text default '',
    p_enforce     boolean default false
)
returns boolean
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment kl_internal.named_environments%rowtype;
    v_replaces    boolean;
begin
    -- A policy's query can read the states of every environment, so require admin in all of them.
    perform kl_internal.require_permission('admin', p_everywhere => true);
    if coalesce(p_name, '') !~ '^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$' then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'invalid policy name: use up to 128 letters, digits, "_", "." and "-", and '
                'start with a letter or digit';
    end if;
    if p_advisory and p_enforce then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'a policy cannot be both advisory and enforced';
    end if;
    v_environment := kl_internal.named_environment(p_environment);
    v_replaces := exists (
        select from kl_internal.policies as p
        where p.environment_id = v_environment.id and p.name = p_name
    );
    insert into kl_internal.policies (
        environment_id, name, statement, is_advisory, is_enforced, added_by
    )
    values (v_environment.id, p_name, p_statement, p_advisory, p_enforce, kl_internal.actor())
    on conflict (environment_id, name) do update
    set statement = excluded.statement, is_advisory = excluded.is_advisory,
        is_enforced = excluded.is_enforced, added_by = excluded.added_by,
        added_at = excluded.added_at;
    perform kl_internal.record_event(null, 'add_policy', json_build_object(
        'name', p_name, 'environment', v_environment.name, 'is_advisory', p_advisory,
        'is_enforced', p_enforce, 'statement', p_statement, 'replaces', v_replaces
    ));
    return v_replaces;
end;
$$;

comment on function kl.add_policy(text, text, boolean, text, boolean) is
'Store a policy, and return whether it replaces one of the same name.

Use kld policy add, which first tries the statement as the database role that runs users'' queries.
p_environment is WORKSPACE/ENVIRONMENT, or empty for the default environment.
p_enforce: refuse every apply in that environment that kl apply has not checked.
Raises: KL001, KL101, KL102, KL206.
Tags: public, direct.';

create or replace function kl.delete_policy(p_name text, p_environment text default '')
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment kl_internal.named_environments%rowtype;
begin
    perform kl_internal.require_permission('admin', p_everywhere => true);
    v_environment := kl_internal.named_environment(p_environment);
    delete from kl_internal.policies as p
    where p.environment_id = v_environment.id and p.name = p_name;
    if not found then
        raise exception using
            errcode = 'KL001', detail = json_build_object('policy', p_name),
            message = format(
                'environment %s has no policy "%s"; see: kld policy list', v_environment.name,
                p_name
            );
    end if;
    perform kl_internal.record_event(
        null, 'delete_policy', json_build_object('name', p_name, 'environment', v_environment.name)
    );
end;
$$;

comment on function kl.delete_policy(text, text) is
'Delete a policy.

Raises: KL001, KL101, KL102, KL206.
Tags: public.';

create or replace function kl.list_policies(p_environment text default null)
returns table (
    name        text,
    environment text,
    is_advisory boolean,
    statement   text,
    added_by    text,
    added_at    timestamptz,
    is_enforced boolean
)
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select
        policy.name, policy.environment, policy.is_advisory,
        case when '' = any (scope.visible) then policy.statement end, policy.added_by,
        policy.added_at, policy.is_enforced
    from kl.policies_to_run(p_environment) as policy
    cross join kl.check_scope(policy.environment, p_has_plan => true) as scope
    order by policy.environment, policy.name;
$$;

comment on function kl.list_policies(text) is
'List the policies of the environments in which the caller may view a state or a slice.

p_environment is WORKSPACE/ENVIRONMENT, empty for the default environment, or null for all.
A statement can name any state, so it is null unless the caller may view the whole environment.
Raises: KL101, KL102, KL206.
Tags: analysts.';

create or replace function kl.policies_to_run(p_environment text)
returns table (
    name        text,
    environment text,
    is_advisory boolean,
    statement   text,
    added_by    text,
    added_at    timestamptz,
    is_enforced boolean
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants constant kl_internal.access_grant[] :=
        kl_internal.require_permission('state:view', p_any_slice => true);
    v_only   constant uuid := (kl_internal.named_environment(p_environment)).id;
begin
    -- Fail if the caller may not view the environment. An empty list would suggest no policies.
    if v_only is not null then
        perform kl.check_scope(p_environment, p_has_plan => true);
    end if;
    return query
    select p.name, e.name, p.is_advisory, p.statement, p.added_by, p.added_at, p.is_enforced
    from kl_internal.policies as p
    join kl_internal.named_environments as e on e.id = p.environment_id
    where e.id = coalesce(v_only, e.id) and exists (
        select from unnest(v_grants) as g
        where g.environment_ids is null or e.id = any (g.environment_ids)
    )
    order by e.name, p.name;
end;
$$;

comment on function kl.policies_to_run(text) is
'Return the rows of kl.list_policies with all statements (called by the server).

The server runs the statements, and must not pass them on to its caller.
Raises: KL101, KL102, KL206.
Tags: private, direct.';

-- Return the environment of this name, or the default one for the empty name. Raises: KL206.
create or replace function kl_internal.named_environment(p_environment text)
returns kl_internal.named_environments
language sql stable strict
set search_path = pg_catalog, pg_temp
as $$
    select e.*
    from kl_internal.named_environments as e
    where case p_environment
        when '' then e.is_default
        else e.id = (select kl_internal.find_environment(p_environment))
    end;
$$;

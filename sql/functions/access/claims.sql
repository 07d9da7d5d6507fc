-- These functions compare the claims of a verified identity with those that a rule requires.

-- The name of a required claim that an identity does not have, or null if it has all.
create or replace function kl_internal.unmatched_claim(p_required jsonb, p_claims jsonb)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select required.name
    from (
        select claim.key, jsonb_path_query(claim.value, '$[*]') #>> '{}'
        from jsonb_each(p_required) as claim
        union all
        -- A required email address must be verified, because many issuers let users enter any.
        select 'email_verified', 'true' where p_required ? 'email'
    ) as required (name, value)
    cross join lateral kl_internal.claim_value(p_claims, required.name) as given (value)
    where (
        given.value #>> '{}' = required.value or given.value @> to_jsonb(required.value)
    ) is not true
    limit 1;
$$;

-- The value of a claim, or null. Dots lead into objects, as in Keycloak's realm_access.roles. A key
-- can have dots of its own, as a URL does, so the match with the fewest steps counts.
create or replace function kl_internal.claim_value(p_claims jsonb, p_name text)
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    with recursive reached (name, value, steps) as (
        select claim.key, claim.value, 1
        from jsonb_each(p_claims) as claim
        union all
        select reached.name || '.' || field.key, field.value, reached.steps + 1
        from reached
        cross join lateral jsonb_each(
            case when jsonb_typeof(reached.value) = 'object' then reached.value end
        ) as field
        where starts_with(p_name, reached.name || '.')
    )
    select reached.value
    from reached
    where reached.name = p_name
    order by reached.steps
    limit 1;
$$;

-- The end of a refusal, if it may be due to groups that the identity provider has left out, and
-- otherwise ''. p_unmatched has the names of the claims that did not match. In place of too many
-- groups, Entra ID sends _claim_names or hasgroups.
create or replace function kl_internal.omitted_groups_advice(p_claims jsonb, p_unmatched text[])
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when 'groups' = any (p_unmatched) and not p_claims ? 'groups'
            and (p_claims -> '_claim_names' ? 'groups' or p_claims ? 'hasgroups')
            then '. The identity provider has left out the groups, because there are too many'
                ' (over 200 in Entra ID). An administrator can make it send only the groups that'
                ' are assigned to the application, or match the claim roles'
        else ''
    end;
$$;

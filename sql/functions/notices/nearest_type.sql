create or replace function kl.nearest_type(p_name text)
returns text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    return kl_internal.suggest_type(p_name, array(
        select alike.type
        from kl_internal.object_groups(
            null, kl_internal.states_in_focus(null, null), p_counts => false
        ) as alike
        where alike.mode = 'managed'
    ), '{managed}');
end;
$$;

comment on function kl.nearest_type(text) is
'Return the resource type of the same provider that best matches a name, or null if none is similar.

The types are those of the caller''s objects, and of the shipped and imported schemas.
Raises: KL101, KL102.
Tags: analysts, direct.';

-- The type of the same provider that is most similar to p_name, or null. Unless the name matches
-- exactly, a type that is in use (p_used) is preferred to one that is only in a schema. p_modes:
-- which schemas to search (managed, data).
create or replace function kl_internal.suggest_type(p_name text, p_used text[], p_modes text[])
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name     constant text := replace(lower(p_name), '::', '_');  -- as in AWS::EC2::Instance
    v_provider constant text := split_part(v_name, '_', 1);
    v_used     constant text[] := array(
        select distinct used.type
        from unnest(p_used) as used (type)
        where starts_with(used.type, v_provider) and strpos(v_name, '_') > 0
    );
    v_known    constant text[] := v_used || array(
        select distinct known.type
        from kl_internal.type_shapes as known
        where starts_with(known.type, v_provider) and strpos(v_name, '_') > 0
            and known.mode = any (p_modes)
    );
begin
    if v_name = any (v_known) then
        return v_name;
    end if;
    return coalesce(
        kl_internal.nearest_name(v_name, v_used, 0.7),
        kl_internal.nearest_name(v_name, v_known, 0.6)
    );
end;
$$;

-- The candidate with the highest trigram similarity to p_name, or null if none reaches p_least.
-- Case and underscores are ignored, so that InstanceType finds instance_type.
create or replace function kl_internal.nearest_name(
    p_name       text,
    p_candidates text[],
    p_least      numeric default 0.5
)
returns text
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name     constant text := format(' %s ', replace(lower(left(p_name, 200)), '_', ''));
    v_trigrams constant text[] := array(
        select substr(v_name, start, 3) from generate_series(1, length(v_name) - 2) as start
    );
begin
    return (
        select scored.name
        from (
            select candidate.name, candidate.padded, 2.0 * (
                select count(*)
                from unnest(v_trigrams) as trigram
                where strpos(candidate.padded, trigram) > 0
            ) / (length(v_name) + length(candidate.padded) - 4) as score
            from (
                select name, format(' %s ', replace(lower(name collate "C"), '_', '')) as padded
                from unnest(p_candidates) as name
                where name <> ''
                offset 0  -- pads each candidate once
            ) as candidate
            offset 0  -- scores each candidate once
        ) as scored
        where scored.score >= p_least
        -- A common prefix earns a bonus, so that public_ip_address finds public_ip rather than
        -- associate_public_ip_address.
        order by
            scored.score + case when scored.padded ^@ left(v_name, 4) then 0.15 else 0 end desc,
            scored.name
        limit 1
    );
end;
$$;

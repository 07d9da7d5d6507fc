create or replace function kl.unreviewed_changes(p_reviewed jsonb, p_planned jsonb)
returns integer[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:read', p_any_slice => true);
    if jsonb_typeof(p_reviewed) is distinct from 'array'
        or jsonb_typeof(p_planned) is distinct from 'array'
    then
        raise exception using
            errcode = 'KL001', detail = '{}', message = 'the changes must be two JSON arrays';
    end if;
    return array(
        with reviewed as materialized (
            select change.* from kl_internal.numbered_changes(p_reviewed) as change
        )
        select planned.no
        from kl_internal.numbered_changes(p_planned) as planned
        -- Reading a data source changes nothing, so it needs no review.
        where planned.change -> 'actions' is distinct from '["read"]'
            and not exists (
                select
                from reviewed
                where reviewed.address = planned.address
                    and reviewed.invocation = planned.invocation
                    and kl_internal.covers_change(reviewed.change, planned.change)
            )
        order by planned.no
    );
end;
$$;

comment on function kl.unreviewed_changes(jsonb, jsonb) is
'Return the positions, from 0, of the planned changes that no reviewed change allows.

Both arguments have the form of a root module''s "changes" in a review file. It needs state:read,
and stores nothing. Raises: KL001, KL101, KL102.
Tags: private.';

-- The changes with their positions, from 0. The invocations of each Terraform action are numbered
-- too, because one reviewed invocation allows only one planned invocation. Inlined.
create or replace function kl_internal.numbered_changes(p_changes jsonb)
returns table (no integer, address text, invocation bigint, change jsonb)
language sql immutable
as $$
    select
        given.no::integer - 1, given.change ->> 'address',
        count(*) filter (where given.change -> 'actions' = '["invoke"]')
            over (partition by given.change ->> 'address' order by given.no),
        given.change
    from jsonb_array_elements(p_changes) with ordinality as given (change, no);
$$;

-- Whether a reviewed change allows a planned change at the same address. It allows the same change,
-- a smaller one (such as an update instead of a replacement), and the steps that remain after a
-- partial apply. So a failed apply can be retried with the same review.
create or replace function kl_internal.covers_change(p_reviewed jsonb, p_planned jsonb)
returns boolean
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_replacements constant jsonb[] := array['["delete", "create"]', '["create", "delete"]'];
    v_reviewed     constant jsonb := p_reviewed -> 'actions';
    v_planned      constant jsonb := p_planned -> 'actions';
    v_deposed      constant text := concat(p_reviewed ->> 'deposed');
begin
    if p_planned ->> 'address' ^@ 'output.' then
        -- A reviewed change of an output allows any action on that output.
        return true;
    elsif p_planned ->> 'moved_from' <> concat(p_reviewed ->> 'moved_from')
        or (p_planned @> '{"is_import": true}' and not p_reviewed @> '{"is_import": true}')
    then
        return false;
    elsif concat(p_planned ->> 'deposed') <> v_deposed then
        -- Allow a reviewed replacement to delete a deposed object. An earlier attempt may have
        -- created the new object and left the old one behind, as deposed.
        return v_deposed = '' and v_planned = '["delete"]' and v_reviewed = any (v_replacements);
    elsif v_planned = '["update"]' and v_reviewed = v_planned then
        -- An update may change only attributes that the reviewed update changes.
        return coalesce(p_planned -> 'attributes', '[]')
            <@ coalesce(p_reviewed -> 'attributes', '[]');
    elsif v_planned in (v_reviewed, '["no-op"]') then
        return true;
    elsif v_reviewed @> '["forget", "create"]' then  -- a replacement with destroy = false
        return v_planned in ('["update"]', '["create"]');
    elsif v_reviewed = any (v_replacements) then
        -- A replacement may always create the new object first. It may destroy the old one first
        -- only if the review showed that order.
        return v_planned in ('["update"]', '["create"]', '["create", "delete"]');
    end if;
    -- Allow a reviewed creation to replace a tainted object, which a failed attempt leaves behind.
    return v_reviewed = '["create"]' and v_planned = any (v_replacements)
        and p_planned @> '{"is_tainted": true}';
end;
$$;

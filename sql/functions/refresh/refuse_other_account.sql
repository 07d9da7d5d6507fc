-- The rule: a refresh that has read another AWS account or region stores nothing, and neither
-- opens, changes nor ends a finding. Providers look up many objects by name. In another account or
-- region, they return its object of the same name, and report the other objects as gone. The
-- namesake would even count as the witness of those deletions (unconfirmed_deletions.sql).
--
-- No object changes its account or region, so the evidence is an object's own ARN. That is the
-- attribute "arn", if the provider computes it. An "arn" that only the user sets refers to another
-- object. drift/place_evidence.sql has the weaker rule for objects without an ARN.
--
--     type                         its "arn" is           if that names another account or region
--     aws_cloudwatch_log_group     computed               the refresh is refused
--     aws_ssm_parameter            optional and computed  the refresh is refused
--     aws_cloudwatch_event_target  required               that is drift: the target was redirected
--
-- One such object discards the results of all provider configurations, because they usually share
-- their credentials.

-- Compare the providers' results in kl_internal.staged_objects with the objects that the refresh
-- began with. Raises: KL001.
create or replace function kl_internal.refuse_other_account(p_run kl_internal.refresh_runs)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    -- The region and account in a field "arn" at any depth of an object's text.
    v_any_place constant text := '"arn":"arn:[^:"]*:[^:"]*:([^:"]*:[^:"]*):';
    v_returned  record;
    v_stored    kl_internal.objects;
    v_provider  text;
    v_schema    jsonb;
begin
    -- This is a loop because it ends at the first evidence, and looks up each object by its path.
    for v_returned in
        select
            staged.address, kl_internal.object_path(staged.address, staged.deposed) as path,
            kl_internal.arn_of_body(staged.body) as arn
        from kl_internal.staged_objects as staged
        where staged.xact = pg_current_xact_id()
            -- Compare the texts first, which spares parsing almost all objects.
            and strpos(staged.body::text, '"arn:') > 0
            and not exists (
                select
                from kl_internal.open_object(
                    p_run.state_id, kl_internal.object_path(staged.address, staged.deposed)
                ) as stored
                where stored.opened_no <= p_run.from_no
                    and array(select regexp_matches(stored.body::text, v_any_place, 'g'))
                        = array(select regexp_matches(staged.body::text, v_any_place, 'g'))
            )
    loop
        v_stored := kl_internal.object_to_refresh(p_run, v_returned.path);
        continue when kl_internal.arn_places_differ(
            kl_internal.arn_of_body(v_stored.body), v_returned.arn
        ) is not true;

        select own.provider, kl_internal.member_schema(
            kl_internal.type_block(p_run.state_id, block.type, own.provider), 'arn'
        )
        into v_provider, v_schema
        from kl_internal.blocks as block
        cross join lateral coalesce(v_stored.provider, block.provider) as own (provider)
        where block.state_id = p_run.state_id and block.digest = v_stored.block;
        -- Without a cached schema, nothing shows that the user sets the ARN.
        continue when not v_schema @> '{"computed": true}';

        perform kl_internal.raise_wrong_place(v_returned.address, v_provider, format(
            'the provider has read %s from another account or region, so the refresh stored nothing'
            ' and recorded no drift; use the credentials and the region of this state',
            v_returned.address
        ));
    end loop;
end;
$$;

-- The object that a refresh has read at a path, or null. On a mirror, that may be an imported
-- object that an earlier refresh has removed (imports/restored_objects.sql).
create or replace function kl_internal.object_to_refresh(
    p_run  kl_internal.refresh_runs,
    p_path text
)
returns kl_internal.objects
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select object.*
    from kl_internal.exact_paths(array[p_path]) as wanted (paths)
    cross join lateral (
        select * from kl_internal.objects_at(p_run.state_id, p_run.from_no, wanted.paths)
        union all
        select * from kl_internal.removed_imports(p_run.state_id, p_run.from_no, wanted.paths)
    ) as object
    limit 1;
$$;

-- The attribute "arn" of an object's body, or null.
create or replace function kl_internal.arn_of_body(p_body json)
returns text
language sql immutable parallel safe strict
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(parsed.body #>> '{attributes,arn}', parsed.body #>> '{attributes_flat,arn}')
    from kl_internal.projected(p_body) as parsed (body);
$$;

-- Whether two ARNs name different regions or different accounts. A part that either lacks, as a
-- bucket's ARN lacks both, does not differ. Null if either value is not an ARN.
create or replace function kl_internal.arn_places_differ(p_stored text, p_live text)
returns boolean
language sql immutable parallel safe strict
set search_path = pg_catalog, pg_temp
as $$
    select (stored.place[1] <> live.place[1] or stored.place[2] <> live.place[2]) is true
    from (values ('^arn:[^:]*:[^:]*:([^:]+)?:(?:([0-9]{12})|[^:]*):')) as arn (pattern)
    cross join lateral regexp_match(p_stored, arn.pattern) as stored (place)
    cross join lateral regexp_match(p_live, arn.pattern) as live (place)
    where stored.place is not null and live.place is not null;
$$;

-- The rule: a refresh that has read another AWS account stores nothing, and neither opens, changes
-- nor ends a finding. Providers look up many objects by name. With another account's credentials,
-- they return that account's object of the same name, and report the other objects as gone. The
-- namesake would even count as the witness of those deletions (unconfirmed_deletions.sql).
--
-- No object moves to another account, so the evidence is an object's own ARN. That is the attribute
-- "arn", if the provider computes it. An "arn" that only the user sets refers to another object.
--
--     type                         its "arn" is           if that names another account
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
set jit = off
as $$
declare
    -- The account in a field "arn" at any depth of an object's text.
    v_any_account constant text := '"arn":"arn:[^:"]*:[^:"]*:[^:"]*:([0-9]{12}):';
    v_returned    record;
    v_stored      kl_internal.objects;
    v_schema      jsonb;
begin
    -- This is a loop because it ends at the first evidence, and looks up each object by its path.
    for v_returned in
        select
            staged.address, kl_internal.object_path(staged.address, staged.deposed) as path,
            kl_internal.arn_account(staged.body) as account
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
                    and array(select regexp_matches(stored.body::text, v_any_account, 'g'))
                        = array(select regexp_matches(staged.body::text, v_any_account, 'g'))
            )
    loop
        v_stored := kl_internal.object_to_refresh(p_run, v_returned.path);
        continue when (kl_internal.arn_account(v_stored.body) <> v_returned.account) is not true;

        select kl_internal.member_schema(
            kl_internal.type_block(
                p_run.state_id, block.type, coalesce(v_stored.provider, block.provider)
            ),
            'arn'
        )
        into v_schema
        from kl_internal.blocks as block
        where block.state_id = p_run.state_id and block.digest = v_stored.block;
        -- Without a cached schema, nothing shows that the user sets the ARN.
        continue when not v_schema @> '{"computed": true}';

        -- Clients store the message where analysts read it, so it quotes no attribute.
        raise exception using
            errcode = 'KL001',
            message = format(
                'the provider has read %s from another account, so the refresh stored nothing and'
                ' recorded no drift; use credentials for the account of this state',
                v_returned.address
            ),
            detail = json_build_object('address', v_returned.address);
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

-- The account in the attribute "arn" of an object's body. Null if it names none, as for a bucket.
create or replace function kl_internal.arn_account(p_body json)
returns text
language sql immutable parallel safe strict
set search_path = pg_catalog, pg_temp
as $$
    select substring(
        coalesce(parsed.body #>> '{attributes,arn}', parsed.body #>> '{attributes_flat,arn}')
        from '^arn:[^:]*:[^:]*:[^:]*:([0-9]{12}):'
    )
    from kl_internal.projected(p_body) as parsed (body);
$$;

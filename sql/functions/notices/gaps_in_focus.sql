-- Return the rows of kl.incomplete_states ("gaps") that may affect a query's result. Some may be
-- irrelevant, so the caller filters them again.
-- p_environment, p_states, p_types, p_attributes: what the query is limited to; null means no
-- limit.
-- p_has_past: the result depends on past versions. p_has_strings: it may depend on hidden strings,
-- which are masked because it is unknown whether they are sensitive (masking/contents.sql).
--
-- The function reads only those underlying views of kl.incomplete_states that matter and may have
-- rows. Planning the whole view takes longer than most queries, and no plan is cached, because each
-- query runs in a new session.
create or replace function kl_internal.gaps_in_focus(
    p_environment text,
    p_states      text[],
    p_types       text[],
    p_attributes  text[],
    p_has_past    boolean,
    p_has_strings boolean
)
returns table (
    short_name text, cause text, objects bigint, detail text, attributes text[],
    affects_present boolean, affects_history boolean
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew. A cached plan would keep an old value of kl.local, the setting that makes
-- views skip other databases.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_environment text;
    v_gaps        kl_internal.encrypted_gaps[] := '{}';
begin
    if p_environment is not null then
        v_environment := (kl_internal.named_environment(p_environment)).public_id;
    end if;
    -- If some environments are in other databases, read kl.incomplete_states itself. Its underlying
    -- views cover only this database.
    if exists (select from kl_internal.environments as placed where placed.database is not null)
    then
        return query
        select
            gap.short_name, gap.cause, gap.objects, gap.detail, gap.attributes,
            gap.affects_present, gap.affects_history
        from kl.incomplete_states as gap
        where (v_environment is null or gap.env_public_id = v_environment)
            and (p_states is null or gap.state_name = any (p_states))
            and (p_has_past or gap.affects_present);
        return;
    end if;

    if exists (select from kl_internal.state_versions as version where version.encrypted) then
        v_gaps := array(
            select gap
            from kl_internal.encrypted_gaps as gap
            where p_states is null or gap.state_name = any (p_states)
        );
    end if;
    if exists (select from kl_internal.import_findings as finding) then
        v_gaps := v_gaps || array(
            select row(gap.*, null)::kl_internal.encrypted_gaps
            from kl_internal.import_gaps as gap
            where p_states is null or gap.state_name = any (p_states)
        );
    end if;
    if p_has_past then
        v_gaps := v_gaps || array(
            select row(gap.*)::kl_internal.encrypted_gaps
            from kl_internal.past_gaps as gap
            where p_states is null or gap.state_name = any (p_states)
        );
    end if;
    if v_gaps <> '{}' then
        return query
        select
            environment.state_prefix || gap.state_name, gap.cause, gap.objects, gap.detail,
            gap.attributes, gap.affects_present, gap.affects_history
        from unnest(v_gaps) as gap
        left join kl_internal.named_environments as environment
            on environment.id = gap.environment_id
        where v_environment is null or environment.public_id = v_environment;
    end if;
    if p_has_strings then
        return query
        select hidden.*, null::text[], true, true
        from kl_internal.hidden_groups(p_environment, p_states, p_types, p_attributes) as hidden;
    end if;
end;
$$;

-- Runs and caches keep hashes of variables and source code. With such a hash, a guess of a secret
-- can be tested, because any key is stored beside it. So they must not outlast a scrub or a prune.
--
-- A run's hash is replaced by a word, and not removed. It then differs from every real hash, so a
-- guard that compares it stops, where a missing hash could let a stale plan pass.

-- Forget the hashes of the variables and blocks of the runs that have ended between two times.
-- A null time sets no limit. p_from does not apply to an expired run, because its end is stored
-- later than it occurred, possibly after a prune that has covered that time.
create or replace function kl_internal.forget_run_hashes(
    p_state_id uuid,
    p_from     timestamptz,
    p_until    timestamptz
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    update kl_internal.apply_runs as run
    set inputs = kl_internal.without_hashes(run.inputs),
        block_texts = kl_internal.without_hashes(run.block_texts),
        shared_values = kl_internal.without_hashes(run.shared_values)
    where run.state_id = p_state_id
        and run.id = any (array(
            select ended.id
            from kl_internal.apply_runs as ended
            where ended.state_id = p_state_id
                and ended.finished_at >= coalesce(p_from, '-infinity')
                and ended.finished_at < coalesce(p_until, 'infinity')
            union all
            select expired.id
            from kl_internal.apply_runs as expired
            where expired.state_id = p_state_id and expired.status = 'expired'
                and expired.finished_at < coalesce(p_until, 'infinity')
        ))
        and num_nonnulls(run.inputs, run.block_texts, run.shared_values) > 0;
$$;

-- Forget every hash that may cover a scrubbed secret. Unlike a prune, this includes the hashes of
-- uncommitted files, although the guard against reverts needs those for current objects.
create or replace function kl_internal.forget_hashes(p_state_id uuid)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.forget_run_hashes(p_state_id, null, null);
    update kl_internal.apply_runs as run
    set source = run.source || '{"uncommitted": ["forgotten"]}'
    where run.state_id = p_state_id and run.finished_at is not null
        and run.source #> '{uncommitted,0}' is not null;

    -- Wait for the transactions that write receipts.
    perform from kl_internal.receipt_keys as receipt_key
    where receipt_key.state_id = p_state_id
    for update;
    delete from kl_internal.receipts as receipt where receipt.state_id = p_state_id;
    update kl_internal.drift as finding
    set plan_inputs = null
    where finding.state_id = p_state_id and finding.plan_inputs is not null;
end;
$$;

-- Return p_value with a word in place of each field's hexadecimal string. The field key_id stays,
-- because runs with different keys are not compared at all (plans/changed_source.sql).
create or replace function kl_internal.without_hashes(p_value jsonb)
returns jsonb
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select regexp_replace(
        p_value::text, '(?<!"key_id)": "[0-9a-f]+"', '": "forgotten"', 'g'
    )::jsonb;
$$;

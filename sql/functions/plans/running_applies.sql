-- Beside a running apply, kl plan -changed leaves out the locked blocks that the user has not
-- edited. A rollback looks unedited, because its inputs have the receipt of an earlier plan. The
-- functions here tell the two apart:
--
-- - Bob rolls back an apply that has ended. His receipt is older than that apply, so it would not
--   hold even without the running one (kl.receipts_before_applies). That is also true of Carol, who
--   has merely not pulled the apply that has ended. So the runs that a checkout lacks are taken
--   away, too. Her receipt then holds, and his does not.
-- - Bob rolls back the running apply itself. His checkout has had its edits, but has other inputs
--   for a block that it changes (kl.running_applies and kl.differing_inputs).

create or replace function kl.running_applies(p_state text, p_slice text default '')
returns table (run_id uuid, actor text, git_commit text, source json, blocks text[])
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read')).id;
begin
    return query
    select run.id, kl_internal.author_of_run(run), run.git_commit, run.source::json, run.blocks
    from kl_internal.apply_runs as run
    where run.state_id = v_state_id and run.awaits_finish and run.status = 'running'
        and run.git_commit is not null and run.source is not null and run.inputs is not null
        and (p_slice = '' or coalesce(run.root_slice, '') in ('', p_slice))
        and exists (
            select
            from kl_internal.reservations as held
            where held.state_id = run.state_id and held.holder = run.lock_id
        )
    order by run.started_at;
end;
$$;

comment on function kl.running_applies(text, text) is
'List the runs of kl apply that hold or await their lock, and have recorded their source.

p_slice: leave out the runs of other slices, whose blocks belong to other root modules.
source: as in kl.last_runs. blocks: the blocks and outputs that the run''s plan changes.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

create or replace function kl.receipts_before_applies(
    p_state        text,
    p_digests      text[],
    p_missing_runs uuid[] default '{}'
)
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- receipts arrive in bulk, so the statistics lag
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read')).id;
    v_key      constant bytea := (
        select stored.key from kl_internal.receipt_keys as stored where stored.state_id = v_state_id
    );
begin
    return array(
        with own_blocks as materialized (
            select given.no, given.digest, receipt.own_digest, own.entry
            from unnest(p_digests) with ordinality as given (digest, no)
            join kl_internal.receipts as receipt
                on receipt.state_id = v_state_id
                and receipt.inputs = kl_internal.keyed_hash(v_key, given.digest)
            -- An element of reads that ends in a space names the block's own objects.
            left join lateral unnest(receipt.reads) as own (entry) on right(own.entry, 1) = ' '
            where receipt.expires_at > now()
        ),
        -- A block's digest is the XOR of its objects' digests. So adding the objects that the
        -- applies have opened or closed gives the digest without those applies.
        parts (no, digest) as (
            select present.no, present.own_digest
            from kl_internal.state_digests(
                v_state_id, v_key,
                (select array_agg(own.no) from own_blocks as own where own.entry is not null),
                (select array_agg(own.entry) from own_blocks as own where own.entry is not null)
            ) as present
            union all
            select own.no, written.digest
            from kl_internal.written_by_applies(v_state_id, v_key, p_missing_runs) as written
            join own_blocks as own on kl_internal.config_path(rtrim(own.entry)) = written.block
        )
        select receipt.digest
        from (select distinct own.no, own.digest, own.own_digest from own_blocks as own) as receipt
        left join parts on parts.no = receipt.no
        group by receipt.no, receipt.digest, receipt.own_digest
        having receipt.own_digest = coalesce(bit_xor(parts.digest), 0)
    );
end;
$$;

comment on function kl.receipts_before_applies(text, text[], uuid[]) is
'Return those of p_digests whose receipts would fit their blocks'' objects, if the running applies
and p_missing_runs had saved nothing.

p_digests: as for kl.unmatched_receipts. p_missing_runs: the runs whose edits the checkout lacks.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- Return each object that a running apply or one of p_runs has opened or closed, with its digest as
-- in kl_internal.state_digests. An object that they have opened and closed appears twice.
create or replace function kl_internal.written_by_applies(
    p_state_id uuid,
    p_key      bytea,
    p_runs     uuid[]
)
returns table (block text, digest bigint)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        kl_internal.config_path(object.address),
        ('x' || encode(
            kl_internal.keyed_hash(p_key, object.path || '  ' || object.digest::text), 'hex'
        ))::bit(64)::bigint
    from kl_internal.apply_runs as run
    join kl_internal.state_versions as version
        on version.state_id = run.state_id and version.run_id = run.id::text
    cross join lateral (
        select opened.address, opened.path, opened.digest
        from kl_internal.objects as opened
        where opened.state_id = p_state_id and opened.opened_no = version.version_no
        union all
        select closed.address, closed.path, closed.digest
        from kl_internal.objects as closed
        where closed.state_id = p_state_id and closed.closed_no = version.version_no
    ) as object
    where run.state_id = p_state_id
        and (run.awaits_finish and run.status = 'running' or run.id = any (p_runs));
$$;

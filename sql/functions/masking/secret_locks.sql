-- A state that reads another with terraform_remote_state is a reader of that upstream. A secret is
-- a string from an upstream's sensitive output, which its readers mask (upstream_secrets.sql).
--
-- A write to a reader searches its new objects for the stored secrets. A write to an upstream
-- searches the readers' stored objects for its new secrets. If both happened at once, neither would
-- see the other's uncommitted rows, and a secret would stay unmasked. Two functions make one of the
-- writes wait: lock_upstreams runs before a reader is searched, and lock_readers after an upstream
-- has stored new sensitive strings.
--
-- The upstream's write changes its readers without their row locks. So lock_upstreams also runs:
-- - Before every write, even one that only removes objects. The upstream's write invalidates only
--   the versions that it sees, so one that removes a marked object could be cached unmasked.
-- - Before a scrub or a prune deletes the reader's own secrets. The upstream's write could
--   otherwise store a string of an output that has just been erased.
--
-- A reader knows its upstream in one of two ways, and each has its own lock:
-- - By name. upstreams.place is then 'WORKSPACE/ENVIRONMENT/', or '' for the default environment.
-- - By a location in the backend from which the upstream was imported (state_locations), such as
--   s3://bucket/key. Only a location starts with a slash or has two in a row, which '(^|/)/' tests.

-- Take a shared lock on the secrets of each state that this state reads.
create or replace function kl_internal.lock_upstreams(p_state_id uuid)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform pg_advisory_xact_lock_shared(kl_internal.secrets_key(coalesce(
        case when upstream.name ~ '(^|/)/' then '' end,  -- a location has no environment
        nullif(split_part(upstream.place, '/', 2), ''),
        (
            select environment.public_id
            from kl_internal.environments as environment
            where environment.is_default
        )
    ), upstream.name))
    from kl_internal.upstreams as upstream
    where upstream.state_id = p_state_id
    order by upstream.name ~ '(^|/)/';  -- names before locations, as in lock_readers
end;
$$;

-- Lock the secrets of these states exclusively, then lock their readers' rows in the table
-- upstreams, and return the readers' state IDs. Two writes that propagate secrets in opposite
-- orders can deadlock; the server then retries one of them.
create or replace function kl_internal.lock_readers(p_state_ids uuid[])
returns uuid[]
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select pg_advisory_xact_lock(known_as.key)
    from kl_internal.states as state
    join kl_internal.environments as environment on environment.id = state.environment_id
    cross join lateral (
        select false, kl_internal.secrets_key(environment.public_id, state.name)
        union
        select true, kl_internal.secrets_key('', known.location)
        from kl_internal.state_locations as known
        where known.state_id = state.id
    ) as known_as (is_location, key)
    where state.id = any (p_state_ids)
    order by state.id, known_as.is_location, known_as.key;
    -- The row locks serialize writes to two upstreams of the same reader. One may store a secret
    -- while the other stores a string that contains it, and the later write must see both.
    select coalesce(array_agg(distinct locked.state_id), '{}')
    from (
        select upstream.state_id
        from kl_internal.upstreams as upstream
        where upstream.state_id = any (array(
            select reader.reader_id
            from kl_internal.readers as reader
            where reader.upstream_id = any (p_state_ids)
        ))
        order by upstream.state_id, upstream.place, upstream.name
        for update
    ) as locked;
$$;

-- The advisory lock key for a state's secrets. All states share 1,024 keys, so that a transaction
-- over all states cannot fill the lock table. The key includes the environment, because a reader
-- may have the same name as its upstream in another environment. With one key for both, such
-- readers would deadlock.
create or replace function kl_internal.secrets_key(p_environment text, p_name text)
returns bigint
language sql immutable
as $$
    -- Ignore the URL scheme, so that locations which differ only in it share a lock. An imported
    -- file whose backend is unknown has one location for each scheme, and would otherwise need
    -- three times as many locks.
    select hashtextextended(
        'kl_internal.output_secrets',
        hashtext(p_environment || regexp_replace(p_name, '^\w+://', '/')) & 1023
    );
$$;

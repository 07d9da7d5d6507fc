create or replace function kl.verify_state(p_state text)
returns table (version_no bigint, address text, deposed_key text, problem text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:read');
begin
    return query
    select d.* from kl_internal.damage(v_state) as d
    union all
    select d.* from kl_internal.unreadable_resources(v_state.id) as d
    union all
    select d.* from kl_internal.unreadable_outputs(v_state.id) as d;
    -- Check derived data, such as the cache of masked objects, only if nothing else is wrong. A
    -- corrupt object also differs from its cached row, and would be reported twice.
    if not found then
        return query
        select d.* from kl_internal.damaged_cache(v_state) as d
        union all
        select d.* from kl_internal.damaged_summary(v_state) as d
        union all
        select d.* from kl_internal.damaged_history(v_state.id) as d
        union all
        select d.* from kl_internal.damaged_flags(v_state) as d;
    end if;
end;
$$;

comment on function kl.verify_state(text) is
'Check a state and its whole history for corruption. Returns one row for each problem.

version_no: the first version that is affected. This finds accidents, not attackers: anyone who can
change a row can also change its digest. Two other faults count as corruption: an output whose type
Terraform cannot load, and a state that OpenTofu wrote but cannot read. For these, problem includes
the repair command.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: public, report.';

-- Return one row for each corrupt object, resource block, dependency list or version of a state.
create or replace function kl_internal.damage(p_state kl_internal.states)
returns table (version_no bigint, address text, deposed_key text, problem text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select d.* from kl_internal.damaged_objects(p_state.id) as d
    union all
    select d.* from kl_internal.damaged_lists(p_state.id) as d
    union all
    select d.* from kl_internal.damaged_versions(p_state) as d;
$$;

-- List the current and past objects whose digest or path (encoded address) is wrong, or whose
-- resource block or dependency list is missing.
create or replace function kl_internal.damaged_objects(p_state_id uuid)
returns table (version_no bigint, address text, deposed_key text, problem text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select o.opened_no, o.address, o.deposed, p.problem
    from kl_internal.objects as o
    left join kl_internal.blocks as b on b.state_id = o.state_id and b.digest = o.block
    left join kl_internal.dependency_sets as d
        on d.state_id = o.state_id and d.digest = o.dependencies
    cross join lateral (
        select case
            when o.digest <> kl_internal.object_digest(
                o.address, o.block, o.deposed, o.provider, o.dependencies, o.body
            ) then 'the content does not match its digest'
            when o.path <> kl_internal.object_path(o.address, o.deposed) then 'the path is wrong'
            when b.digest is null then 'the resource block is missing'
            when o.dependencies <> coalesce(d.digest, o.block)
                then 'the list of dependencies is missing'
        end
        offset 0  -- compute digests once
    ) as p (problem)
    where o.state_id = p_state_id and p.problem is not null;
$$;

-- List the resource blocks and dependency lists that do not match their digests, each with the
-- first version in which an object uses it.
create or replace function kl_internal.damaged_lists(p_state_id uuid)
returns table (version_no bigint, address text, deposed_key text, problem text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select min(o.opened_no), l.address, null, l.problem
    from (
        select
            b.digest, kl_internal.path_address(b.config_path) as address,
            'the resource block does not match its digest' as problem
        from kl_internal.blocks as b
        where b.state_id = p_state_id and b.digest <> kl_internal.block_digest(
            b.mode, b.type, b.name, b.module, b.provider, b.extra
        )
        union all
        select d.digest, null, 'a list of dependencies does not match its digest'
        from kl_internal.dependency_sets as d
        where d.state_id = p_state_id
            and d.digest <> kl_internal.lists_digest(d.dependencies, d.depends_on)
    ) as l
    join kl_internal.objects as o
        on o.state_id = p_state_id and l.digest in (o.block, o.dependencies)
    group by l.digest, l.address, l.problem;
$$;

-- List the versions that are missing, or whose digest or counts do not match their contents.
--
-- The digest of a version is the xor of the digests of its objects. It must therefore differ from
-- the previous version's by exactly the object rows that the version added (opened_no) and ended
-- (closed_no). The changes of pruned versions are attributed to the next kept version. A row that
-- was both added and ended in between cancels out.
create or replace function kl_internal.damaged_versions(p_state kl_internal.states)
returns table (version_no bigint, address text, deposed_key text, problem text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with numbered as (
        select
            v.*, n.no,
            min(n.no) filter (where v.pruned is not true) over (order by n.no desc) as kept_no
        from generate_series(1, p_state.version_no) as n (no)
        left join kl_internal.state_versions as v on v.state_id = p_state.id and v.version_no = n.no
    ),
    changes as (
        select
            n.kept_no, bit_xor(kl_internal.digest_bits(c.digest)) as bits,
            sum(c.change) filter (where not c.is_output) as objects,
            sum(c.change) filter (where c.is_output) as outputs
        from (
            select o.opened_no, o.digest, 1, starts_with(o.address, 'output.')
            from kl_internal.objects as o
            where o.state_id = p_state.id
            union all
            select o.closed_no, o.digest, -1, starts_with(o.address, 'output.')
            from kl_internal.objects as o
            where o.state_id = p_state.id and o.closed_no is not null
        ) as c (no, digest, change, is_output)
        join numbered as n on n.no = c.no
        group by n.kept_no
    ),
    versions as (
        select
            v.no, v.version_no, v.encrypted, v.rest_no,
            v.digest # lag(v.digest, 1, 0::bigint) over w as bits,
            v.object_count - lag(v.object_count, 1, 0::bigint) over w as objects,
            v.output_count - lag(v.output_count, 1, 0::bigint) over w as outputs
        from numbered as v
        where v.pruned is not true
        window w as (order by v.no)
    )
    select v.no, null, null, p.problem
    from versions as v
    left join changes as c on c.kept_no = v.no
    cross join lateral (
        select case
            when v.version_no is null then 'the version is missing'
            when (v.bits, v.objects, v.outputs)
                <> (coalesce(c.bits, 0), coalesce(c.objects, 0), coalesce(c.outputs, 0))
                then 'the version has missing or extra objects'
            when v.encrypted and not kl_internal.is_encrypted_whole(p_state.id, v.no, v.rest_no)
                then 'the encrypted document does not match its digest'
        end
    ) as p (problem)
    where p.problem is not null;
$$;

-- List the versions for which a derived column is wrong. History queries trust these columns, so
-- that they need not read every version. A surplus is_changing_refresh is harmless, and a scrub or
-- a backdated import can leave one (core/changing_versions.sql).
create or replace function kl_internal.damaged_flags(p_state kl_internal.states)
returns table (version_no bigint, address text, deposed_key text, problem text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select version.version_no, null, null, 'the refresh is wrongly marked as having found nothing'
    from kl_internal.state_versions as version
    left join lateral kl_internal.version_of(p_state.id, version.version_no - 1) as base on true
    where version.state_id = p_state.id and version.source = 'refresh'
        and not version.is_changing_refresh and kl_internal.differs_from_base(version, base)

    union all

    select
        claim.version_no, null, null,
        'the version and its refresh run disagree on whether a single slice was refreshed'
    from (
        select version.version_no, true as is_flag
        from kl_internal.state_versions as version
        where version.state_id = p_state.id and version.is_slice_refresh
        union
        select run.to_no, false
        from kl_internal.refresh_runs as run
        where run.state_id = p_state.id and run.slice <> '' and run.to_no is not null
    ) as claim
    group by claim.version_no
    having count(*) = 1  -- only the flag, or only the run

    union all

    select lower(wrong.versions), null, null, 'the state''s list of pruned versions is wrong'
    from (
        select coalesce(range_agg(int8range(version.version_no, version.version_no, '[]')), '{}')
        from kl_internal.state_versions as version
        where version.state_id = p_state.id and version.pruned
    ) as flagged (versions)
    cross join lateral unnest(
        (flagged.versions - p_state.pruned_versions) + (p_state.pruned_versions - flagged.versions)
    ) as wrong (versions);
$$;

-- Whether the chunks of an encrypted version match the SHA-256 hash that is stored in the column
-- "rest" of version p_rest_no.
create or replace function kl_internal.is_encrypted_whole(
    p_state_id   uuid,
    p_version_no bigint,
    p_rest_no    bigint
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(encode(sha256(string_agg(c.bytes, '' order by c.chunk_no)), 'hex') = (
        select v.rest ->> 'encrypted'
        from kl_internal.state_versions as v
        where v.state_id = p_state_id and v.version_no = p_rest_no
    ), false)
    from kl_internal.encrypted_chunks as c
    where c.state_id = p_state_id and c.version_no = p_version_no;
$$;

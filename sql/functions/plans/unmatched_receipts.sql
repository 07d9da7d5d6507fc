create or replace function kl.unmatched_receipts(
    p_state   text,
    p_digests text[],
    p_refresh boolean default false
)
returns table (no bigint, reason text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- receipts arrive in bulk, so the statistics lag
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read')).id;
    v_key      bytea := (
        select k.key from kl_internal.receipt_keys as k where k.state_id = v_state_id
    );
begin
    return query
    with wanted as materialized (
        select w.no, r.reads, r.own_digest, r.read_digest, r.refreshed_no
        from unnest(p_digests) with ordinality as w (digest, no)
        left join lateral (
            select r.*
            from kl_internal.receipts as r
            where r.state_id = v_state_id and r.inputs = kl_internal.keyed_hash(v_key, w.digest)
            offset 0
        ) as r on r.expires_at > now() and (p_refresh or not r.has_drift)
    ),
    reads as (
        select array_agg(w.no) as numbers, array_agg(r.entry) as entries
        from wanted as w
        cross join lateral unnest(w.reads) as r (entry)
    ),
    -- Find for each receipt the earliest version at which its plan must have refreshed. An element
    -- of reads that ends in a space names the block's own objects.
    needed as materialized (
        select own.no, max(unconfirmed.needed_no) as version_no
        from (
            select w.no, kl_internal.address_path(rtrim(r.entry)) as config_path
            from wanted as w
            cross join lateral unnest(w.reads) as r (entry)
            where right(r.entry, 1) = ' '
        ) as own
        full join kl_internal.unconfirmed_objects(v_state_id, '{(,)}') as unconfirmed
            on unconfirmed.config_path = own.config_path collate "C"
        where p_refresh
        group by own.no
    ),
    judged as materialized (
        select w.no, case
            when w.reads is null then 'input'
            when w.own_digest <> coalesce(d.own_digest, 0) then 'state'
            when w.read_digest <> coalesce(d.read_digest, 0) then 'reads'
            when coalesce(w.refreshed_no, 0) < needed.version_no then 'unread'
        end as reason
        from wanted as w
        -- Use full joins to rule out a nested loop, which wrong row estimates could otherwise
        -- cause.
        full join kl_internal.state_digests(
            v_state_id, v_key, (select r.numbers from reads as r),
            (select r.entries from reads as r)
        ) as d on d.no = w.no
        full join needed on needed.no = w.no
    )
    select j.no, j.reason from judged as j where j.reason is not null and j.no is not null;
end;
$$;

comment on function kl.unmatched_receipts(text, text[], boolean) is
'Find the blocks that kl plan -changed must plan: those without a receipt (cached result) for the
current state.

p_digests: a hash of the inputs of each block. no: the block''s position in p_digests, from 1.
reason: "input" (no receipt has these inputs), "state" (its objects changed), or "reads" (an
attribute that it reads changed).
p_refresh: the plan refreshes, so a receipt counts only if its own plan or kl refresh has read the
block''s objects since their last write. If neither has, the reason is "unread".
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

create or replace function kl.record_receipts(
    p_state      text,
    p_version_no bigint,
    p_receipts   json,
    p_refreshed  boolean default false
)
returns boolean
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
    v_key      bytea;
begin
    perform kl_internal.require_release();
    insert into kl_internal.receipt_keys as k (state_id) values (v_state_id)
    on conflict (state_id) do update set key = k.key  -- serializes receipt writers
    returning k.key into v_key;
    perform kl_internal.forget_readings(v_state_id, array(
        select g.address
        from json_to_recordset(p_receipts) as g (address text, has_drift boolean)
        where g.has_drift
    ));

    -- Check the version and hash the objects in one statement, so that both use the same snapshot.
    with given as materialized (
        select distinct on (g.digest) g.*
        from rows from (
            json_to_recordset(p_receipts)
                as (address text, digest text, reads text[], has_drift boolean)
        ) with ordinality as g (address, digest, reads, has_drift, no)
        where p_version_no = (
            select s.version_no from kl_internal.states as s where s.id = v_state_id
        )
    ),
    reads as (
        select array_agg(g.no) as numbers, array_agg(r.entry) as entries
        from given as g
        cross join lateral unnest(g.reads) as r (entry)
    )
    insert into kl_internal.receipts as old (
        state_id, inputs, address, reads, own_digest, read_digest, expires_at, refreshed_no,
        has_drift
    )
    select
        v_state_id, kl_internal.keyed_hash(v_key, g.digest), g.address, g.reads,
        coalesce(d.own_digest, 0), coalesce(d.read_digest, 0), now() + interval '7 days',
        case when p_refreshed then p_version_no end,
        case
            -- Set has_drift on a root module's receipt if any block's receipt has it, because the
            -- root module's plan relies on the receipts of its blocks.
            when p_refreshed and starts_with(g.address, 'root:') then exists (
                select
                from kl_internal.receipts as block
                where block.state_id = v_state_id and block.has_drift and block.expires_at > now()
                    and not starts_with(block.address, 'root:')
            )
            else coalesce(g.has_drift, false)
        end
    from given as g
    full join kl_internal.state_digests(
        v_state_id, v_key, (select r.numbers from reads as r), (select r.entries from reads as r)
    ) as d on d.no = g.no
    on conflict (state_id, inputs) do update
    set reads = excluded.reads, own_digest = excluded.own_digest,
        read_digest = excluded.read_digest, expires_at = excluded.expires_at,
        -- If the stored values are unchanged, merge the old and the new receipt, so that the result
        -- counts for each kind of plan (with or without a refresh) that either did.
        refreshed_no = case
            when (old.own_digest, old.read_digest) = (excluded.own_digest, excluded.read_digest)
                then coalesce(excluded.refreshed_no, old.refreshed_no)
            else excluded.refreshed_no
        end,
        has_drift = excluded.has_drift and (
            old.has_drift
            or (old.own_digest, old.read_digest) <> (excluded.own_digest, excluded.read_digest)
        );
    if not found then
        return false;
    end if;

    delete from kl_internal.receipts as r where r.state_id = v_state_id and r.expires_at <= now();
    -- Keep the newest 16 receipts of each address. Rank them in one pass: if the planner's
    -- statistics do not include this state yet, a lookup for each address would read all its
    -- receipts each time.
    delete from kl_internal.receipts as r
    where r.state_id = v_state_id and r.inputs = any (array(
        select o.inputs
        from (
            select o.inputs, row_number() over (partition by o.address order by o.expires_at desc)
            from kl_internal.receipts as o
            where o.state_id = v_state_id and (o.address in (
                select g.address from json_to_recordset(p_receipts) as g (address text)
            )) is true  -- "is true" keeps the subquery a hashed lookup instead of a join
        ) as o (inputs, no)
        where o.no > 16
    ));
    return true;
end;
$$;

comment on function kl.record_receipts(text, bigint, json, boolean) is
'Store receipts: records that Terraform planned certain blocks at a version of the state, and found
no changes.

p_receipts: [{"address", "digest", "reads", "has_drift"}]. digest is a hash of the block''s inputs.
An element of reads is "ADDRESS ATTRIBUTE" for one attribute that the block reads, "ADDRESS *" for
all attributes, or "ADDRESS " for the block''s own objects. An address with an instance key means
only that instance of a resource, or of an outermost module. p_refreshed: the plan refreshed the
blocks.
has_drift: that refresh found other values than the stored ones, so the receipt counts only for
plans that refresh. Returns false, and stores nothing, if the state has a newer version. A receipt
lasts 7 days, and an address keeps its newest 16.
Raises: KL001, KL101, KL102, KL201, KL206, KL309.
Tags: private, repeatable.';

create or replace function kl.drop_receipts(p_state text, p_addresses text[])
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
    v_paths    constant kl_internal.paths := kl_internal.paths_below(p_addresses);
begin
    perform from kl_internal.receipt_keys as k where k.state_id = v_state_id for update;
    delete from kl_internal.receipts as r
    where r.state_id = v_state_id
        and (
            r.address in (select unnest(p_addresses)) or starts_with(r.address, 'root:')
            -- Also delete the receipts of single for_each entries, if the for_each is on a given
            -- block or on a module that contains a given block.
            or strpos(r.address, '[') > 0
                and kl_internal.range_below(kl_internal.config_path(r.address)) && v_paths
        );
    perform kl_internal.record_event(
        v_state_id, 'receipts_contradicted', json_build_object('addresses', p_addresses)
    );
end;
$$;

comment on function kl.drop_receipts(text, text[]) is
'Delete the receipts of blocks in which an unscoped plan has found changes after all, and record an
event.

The receipts of their instances and of whole root modules (kl.match_root_receipts) are deleted too.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

-- Return for each receipt the current digests of its own objects and of the attributes that it
-- reads. The arrays are parallel: p_entries[i] is an element of "reads" (see kl.record_receipts) of
-- the receipt numbered p_numbers[i]. p_key: the state's hash key from receipt_keys.
create or replace function kl_internal.state_digests(
    p_state_id uuid,
    p_key      bytea,
    p_numbers  bigint[],
    p_entries  text[]
)
returns table (no bigint, own_digest bigint, read_digest bigint)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        n.no, bit_xor(d.digest) filter (where e.attribute = ''),
        bit_xor(d.digest) filter (where e.attribute <> '')
    from (
        select
            kl_internal.config_path(given.address) as path,
            kl_internal.first_instance(given.address) as instance, given.attribute, given.numbers
        from (
            select
                -- Split at the last space, because an instance key in the address may contain
                -- spaces.
                left(e.entry, -1 - length(split_part(e.entry, ' ', -1))) as address,
                split_part(e.entry, ' ', -1) as attribute, array_agg(distinct e.no) as numbers
            from unnest(p_numbers, p_entries) as e (no, entry)
            group by e.entry
        ) as given
        offset 0  -- parse each entry once
    ) as e
    cross join lateral (
        select bit_xor(('x' || encode(kl_internal.keyed_hash(
            p_key,
            o.path || ' ' || e.attribute || ' ' || case
                -- Use the digest of the whole object for the block's own objects, and for JSON that
                -- may contain a NUL or half a surrogate pair, which PostgreSQL cannot parse.
                when e.attribute = '' or o.body::text ~* '\\u(0000|d)' then o.digest::text
                else coalesce(
                    o.body #> array['attributes', e.attribute], o.body -> 'attributes', o.body
                )::text || coalesce(o.body ->> 'sensitive_attributes', '')
            end
        ), 'hex'))::bit(64)::bigint) as digest
        from kl_internal.objects_of_block(p_state_id, e.path, e.instance) as o
    ) as d
    cross join lateral unnest(e.numbers) as n (no)
    group by n.no;
$$;

-- Return the current objects of the block at p_config_path (its path without instance keys). If
-- p_instance is not null, return only those in that resource or module instance. Inlined.
create or replace function kl_internal.objects_of_block(
    p_state_id    uuid,
    p_config_path text,
    p_instance    text
)
returns table (path text, digest uuid, body json)
language sql stable
as $$
    select object.path, object.digest, object.body
    from (
        select block.digest
        from kl_internal.blocks as block
        where p_instance is null and block.state_id = p_state_id
            and block.config_path = p_config_path
        offset 0  -- forces an index lookup for each path, whatever the row estimates
    ) as block
    cross join lateral (
        select stored.path, stored.digest, stored.body
        from kl_internal.objects as stored
        where stored.state_id = p_state_id and stored.block = block.digest
            -- "is true" rules out the partial indexes, which would read the state for each block.
            and (stored.closed_no is null) is true
        offset 0
    ) as object
    union all
    select object.path, object.digest, object.body
    from kl_internal.address_path(p_instance) as instance (path)
    cross join lateral kl_internal.open_objects(
        p_state_id, kl_internal.paths(kl_internal.range_below(instance.path))
    ) as object
    where p_instance is not null
        and kl_internal.range_below(p_config_path) @> kl_internal.config_path(object.address);
$$;

-- The first 16 bytes of SHA-256(key || text). HMAC is not needed, because the truncated hash allows
-- no length extension attack. Inlined.
create or replace function kl_internal.keyed_hash(p_key bytea, p_text text)
returns bytea
language sql stable parallel safe
as $$
    select pg_catalog.substr(
        pg_catalog.sha256(p_key || pg_catalog.convert_to(p_text, 'UTF8')), 1, 16
    );
$$;

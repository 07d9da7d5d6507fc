create or replace function kl.unmatched_receipts(p_state text, p_digests text[])
returns table (no bigint, reason text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- receipts arrive in bulk, so the statistics lag
set jit = off
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read')).id;
    v_key      bytea := (
        select k.key from kl_internal.receipt_keys as k where k.state_id = v_state_id
    );
begin
    return query
    with wanted as materialized (
        select w.no, r.reads, r.own_digest, r.read_digest
        from unnest(p_digests) with ordinality as w (digest, no)
        left join lateral (
            select r.*
            from kl_internal.receipts as r
            where r.state_id = v_state_id and r.inputs = kl_internal.keyed_hash(v_key, w.digest)
            offset 0
        ) as r on r.expires_at > now()
    ),
    reads as (
        select array_agg(w.no) as numbers, array_agg(r.entry) as entries
        from wanted as w
        cross join lateral unnest(w.reads) as r (entry)
    ),
    judged as materialized (
        select w.no, case
            when w.reads is null then 'input'
            when w.own_digest <> coalesce(d.own_digest, 0) then 'state'
            when w.read_digest <> coalesce(d.read_digest, 0) then 'reads'
        end as reason
        from wanted as w
        -- A full join is never a nested loop, whatever the row estimates.
        full join kl_internal.state_digests(
            v_state_id, v_key, (select r.numbers from reads as r),
            (select r.entries from reads as r)
        ) as d on d.no = w.no
    )
    select j.no, j.reason from judged as j where j.reason is not null;
end;
$$;

comment on function kl.unmatched_receipts(text, text[]) is
'Find the blocks that kl plan -changed must plan: those without a receipt for the current state.

p_digests: a hash of the inputs of each block. no: its position, from 1. reason: "input" (no receipt
has these inputs), "state" (its objects changed), or "reads" (an attribute that it reads changed).
Raises: KL001, KL101, KL102, KL201, KL206.';

create or replace function kl.record_receipts(p_state text, p_version_no bigint, p_receipts json)
returns boolean
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
set jit = off
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
    v_key      bytea;
begin
    perform kl_internal.require_release();
    insert into kl_internal.receipt_keys as k (state_id) values (v_state_id)
    on conflict (state_id) do update set key = k.key  -- serializes receipt writers
    returning k.key into v_key;

    -- One statement, so the version and the objects come from one snapshot.
    with given as materialized (
        select distinct on (g.digest) g.*
        from rows from (json_to_recordset(p_receipts) as (address text, digest text, reads text[]))
            with ordinality as g (address, digest, reads, no)
        where p_version_no = (
            select s.version_no from kl_internal.states as s where s.id = v_state_id
        )
    ),
    reads as (
        select array_agg(g.no) as numbers, array_agg(r.entry) as entries
        from given as g
        cross join lateral unnest(g.reads) as r (entry)
    )
    insert into kl_internal.receipts (
        state_id, inputs, address, reads, own_digest, read_digest, expires_at
    )
    select
        v_state_id, kl_internal.keyed_hash(v_key, g.digest), g.address, g.reads,
        coalesce(d.own_digest, 0), coalesce(d.read_digest, 0), now() + interval '7 days'
    from given as g
    full join kl_internal.state_digests(
        v_state_id, v_key, (select r.numbers from reads as r), (select r.entries from reads as r)
    ) as d on d.no = g.no
    on conflict (state_id, inputs) do update
    set reads = excluded.reads, own_digest = excluded.own_digest,
        read_digest = excluded.read_digest, expires_at = excluded.expires_at;
    if not found then
        return false;
    end if;

    delete from kl_internal.receipts as r where r.state_id = v_state_id and r.expires_at <= now();
    -- One pass: for a state that the statistics lack, each lookup would read all its receipts.
    delete from kl_internal.receipts as r
    where r.state_id = v_state_id and r.inputs = any (array(
        select o.inputs
        from (
            select o.inputs, row_number() over (partition by o.address order by o.expires_at desc)
            from kl_internal.receipts as o
            where o.state_id = v_state_id and (o.address in (
                select g.address from json_to_recordset(p_receipts) as g (address text)
            )) is true  -- keeps the lookup hashed
        ) as o (inputs, no)
        where o.no > 16
    ));
    return true;
end;
$$;

comment on function kl.record_receipts(text, bigint, json) is
'Store receipts: records that Terraform planned certain blocks at a version of the state, and found
no changes.

p_receipts: [{"address", "digest", "reads"}]. An entry of reads is "ADDRESS ATTRIBUTE", "ADDRESS *",
or "ADDRESS " for the block''s own objects. Returns false, and stores nothing, if the state has a
newer version. A receipt lasts 7 days, and an address keeps its newest 16.
Raises: KL001, KL101, KL102, KL201, KL206, KL309.';

create or replace function kl.drop_receipts(p_state text, p_addresses text[])
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
begin
    perform from kl_internal.receipt_keys as k where k.state_id = v_state_id for update;
    delete from kl_internal.receipts as r
    where r.state_id = v_state_id
        and (r.address in (select unnest(p_addresses)) or starts_with(r.address, 'root:'));
    perform kl_internal.record_event(
        v_state_id, 'receipts_contradicted', json_build_object('addresses', p_addresses)
    );
end;
$$;

comment on function kl.drop_receipts(text, text[]) is
'Delete the receipts of blocks that a full plan has contradicted, and record an event.

The receipts of whole root modules (kl.match_root_receipts) are deleted too.
Raises: KL001, KL101, KL102, KL201, KL206.';

-- For each number, the digests of its entries (see kl.record_receipts) in the current state.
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
            kl_internal.address_path(split_part(e.entry, ' ', 1)) as path,
            split_part(e.entry, ' ', 2) as attribute, array_agg(distinct e.no) as numbers
        from unnest(p_numbers, p_entries) as e (no, entry)
        group by e.entry
    ) as e
    cross join lateral (
        select bit_xor(('x' || encode(kl_internal.keyed_hash(
            p_key,
            o.path || ' ' || e.attribute || ' ' || case
                -- SQL cannot parse JSON with a NUL or half a surrogate pair.
                when e.attribute = '' or o.body::text ~* '\\u(0000|d)' then o.digest::text
                else coalesce(
                    o.body #> array['attributes', e.attribute], o.body -> 'attributes', o.body
                )::text || coalesce(o.body ->> 'sensitive_attributes', '')
            end
        ), 'hex'))::bit(64)::bigint) as digest
        from (
            select b.digest
            from kl_internal.blocks as b
            where b.state_id = p_state_id and b.config_path = e.path
            offset 0  -- by index for each path, whatever the row estimates
        ) as b
        cross join lateral (
            select o.path, o.digest, o.body, o.closed_no
            from kl_internal.objects as o
            where o.state_id = p_state_id and o.block = b.digest
            offset 0
        ) as o
        where o.closed_no is null
    ) as d
    cross join lateral unnest(e.numbers) as n (no)
    group by n.no;
$$;

-- Inlined. Hashes never leave the database, so a prefix key is enough.
create or replace function kl_internal.keyed_hash(p_key bytea, p_text text)
returns bytea
language sql stable parallel safe
as $$
    select pg_catalog.substr(
        pg_catalog.sha256(p_key || pg_catalog.convert_to(p_text, 'UTF8')), 1, 16
    );
$$;

-- Any edit of a file that supplies a block's for_each invalidates the block's receipt (cached
-- result). That also loses the proof that providers have read the block's objects
-- (unconfirmed_objects.sql). A plan that refreshes therefore also stores a "reading" for each
-- unchanged instance: a record that the provider has read it.
-- After an apply changes one instance of 1,000, the next plan must refresh only that instance.
--
-- A reading is valid only for the same source code of the block, because other code may undo drift
-- that this code ignores, for example with ignore_changes.

create or replace function kl.unread_objects(p_state text, p_blocks text[], p_texts text[])
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- readings arrive in bulk, so the statistics lag
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read')).id;
    v_key      bytea := (
        select receipt_key.key
        from kl_internal.receipt_keys as receipt_key
        where receipt_key.state_id = v_state_id
    );
    v_texts    constant jsonb := jsonb_object(
        array(select kl_internal.address_path(block) from unnest(p_blocks) as block), p_texts
    );
begin
    return array(
        select distinct object.address
        from kl_internal.unconfirmed_instances(
            v_state_id, kl_internal.instance_paths(v_state_id, p_blocks)
        ) as object
        cross join lateral kl_internal.block_of(v_state_id, object.block) as owner
        where kl_internal.has_real_objects(owner) and not exists (
            select
            from kl_internal.plan_readings as reading
            where reading.state_id = v_state_id
                and reading.path_digest = kl_internal.text_digest(object.path)
                and reading.version_no >= object.needed_no
                and reading.block_text
                    = kl_internal.keyed_hash(v_key, v_texts ->> owner.config_path)
            offset 0  -- forces an index lookup for each object
        )
    );
end;
$$;

comment on function kl.unread_objects(text, text[], text[]) is
'List the objects of some blocks that no provider has read since their last write or failed apply.

An object counts as read after kl refresh, or after a plan that kl.record_readings has recorded.
p_texts: for each block, a hash of its own source code.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

create or replace function kl.record_readings(p_state text, p_version_no bigint, p_readings json)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
    v_key      bytea;
    v_locked   constant kl_internal.paths := kl_internal.written_by_others(v_state_id);
begin
    perform kl_internal.require_release();
    insert into kl_internal.receipt_keys as receipt_key (state_id) values (v_state_id)
    on conflict (state_id) do update set key = receipt_key.key  -- serializes receipt writers
    returning receipt_key.key into v_key;

    insert into kl_internal.plan_readings as old (state_id, path_digest, version_no, block_text)
    select distinct on (object.path)
        v_state_id, kl_internal.text_digest(object.path), object.opened_no,
        kl_internal.keyed_hash(v_key, given.text)
    from json_to_recordset(p_readings) as given (text text, addresses text[])
    cross join lateral unnest(given.addresses) as instance (address)
    cross join lateral kl_internal.open_object(
        v_state_id, kl_internal.address_path(instance.address)
    ) as object
    -- Skip the objects that were written after the planned version. Also skip the locked ones,
    -- because a running apply may change them after the plan has read them.
    where object.opened_no <= p_version_no and not v_locked @> object.path
    on conflict (state_id, path_digest) do update
    set version_no = excluded.version_no, block_text = excluded.block_text
    where (old.version_no, old.block_text) <> (excluded.version_no, excluded.block_text);
end;
$$;

comment on function kl.record_readings(text, bigint, json) is
'Record the instances that a plan has refreshed and left unchanged, for kl.unread_objects.

p_version_no: the version that was planned, or an older one. p_readings: [{"text", "addresses"}],
with one element for each block. text is the hash of the block''s source code.
Raises: KL001, KL101, KL102, KL201, KL206, KL309.
Tags: private, repeatable.';

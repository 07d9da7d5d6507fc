-- A run records a hash of the source code, files and variables behind each block and output that it
-- changes, and a hash of each variable that those read. A later command compares its own hashes
-- with them, to learn whether it has the same configuration for an address.
--
-- For example, Ann applies a new host, and Bob a new port. Both have the same hash for the output
-- "HOST:PORT". So Bob can compute that output again, and undoes no edit of hers.
--
-- No function returns a hash, because a short secret could be guessed from it.

create or replace function kl.record_run_inputs(
    p_state    text,
    p_apply_id uuid,
    p_inputs   jsonb,
    p_slice    text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(
        p_state, p_create => true, p_slice => p_slice
    );
begin
    if jsonb_typeof(p_inputs) is distinct from 'object' then
        raise exception using
            errcode = 'KL001', detail = '{}', message = 'the inputs must be a JSON object';
    end if;
    update kl_internal.apply_runs as run
    set inputs = coalesce(run.inputs, '{}') || p_inputs
    where run.state_id = v_state.id and run.id = p_apply_id and run.awaits_finish
        and run.principal = (kl_internal.caller()).principal;
end;
$$;

comment on function kl.record_run_inputs(text, uuid, jsonb, text) is
'Record what the blocks and outputs of the caller''s running kl apply are computed from.

p_inputs: {address: {"digest", "reads"}}. reads is only for an output, and lists the [block,
attribute] pairs that it reads. The attribute "*" stands for all.
Locks: state row. Raises: KL001, KL101, KL102, KL206.
Tags: private, repeatable.';

create or replace function kl.differing_inputs(
    p_state   text,
    p_run_id  uuid,
    p_digests jsonb,
    p_slice   text default ''
)
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state     kl_internal.states%rowtype := kl_internal.find_state(
        p_state, 'state:read', p_slice
    );
    v_reads_all constant boolean
        := kl_internal.may('state:read', v_state.environment_id, v_state.name, '');
begin
    return array(
        select given.key
        from jsonb_each(p_digests) as given
        left join lateral kl_internal.run_of(v_state.id, p_run_id) as run
            on v_reads_all or run.root_slice = p_slice
        where run.inputs -> given.key -> 'digest' is distinct from given.value
        order by given.key
    );
end;
$$;

comment on function kl.differing_inputs(text, uuid, jsonb, text) is
'List the addresses for which a run has recorded another hash than the given one, or none.

p_digests: {address: digest}, as in kl.record_run_inputs. For a token that is limited to a slice,
the run of another slice has recorded none, so that the token cannot test a guess of a secret.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

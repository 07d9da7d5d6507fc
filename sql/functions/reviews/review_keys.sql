-- A review file has digests of a root module's files, so that the apply can detect edits. With a
-- plain digest, anyone could test guesses of a secret in those files, and kl cannot tell which
-- values are secret. So the digests are HMACs, whose key is not in the review file. Only a caller
-- who may read the state's secrets gets that key.
--
-- Each review has its own keys, so that keys fetched before a token was revoked are useless for
-- later reviews.
create or replace function kl.review_keys(
    p_review_id text,
    p_states    text[],
    p_slices    text[] default '{}'
)
returns table (name text, key text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_wanted  record;
    v_place   record;
    v_purpose text;
begin
    for v_wanted in
        select wanted.state, coalesce(wanted.slice, '') as slice
        from unnest(p_states, p_slices) with ordinality as wanted (state, slice, no)
        order by wanted.no
    loop
        v_place := kl_internal.find_place(v_wanted.state, 'state:read', v_wanted.slice);
        v_purpose := array[p_review_id, v_place.name, v_wanted.slice]::text;
        name := v_wanted.state;
        select encode(kl_internal.keyed_hash(environment.review_secret, v_purpose), 'hex') into key
        from kl_internal.environments as environment
        where environment.id = v_place.environment_id;
        return next;
    end loop;
end;
$$;

comment on function kl.review_keys(text, text[], text[]) is
'Return the keys with which a review file hashes the files, inputs and masked values of its root
modules: one row for each state, in the given order.

p_review_id: the "id" of the review file. p_states: the names of the states, which need not exist.
p_slices: a slice for each state, or "". The function needs state:read, and stores nothing.
Raises: KL001, KL002, KL101, KL102, KL206, KL310.
Tags: private.';

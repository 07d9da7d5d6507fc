-- Look up one version of a state.

-- The current version of a state, or null if it has none. The column rest has the state document's
-- top-level fields that are not stored elsewhere, such as check_results. It is stored only when it
-- changes, so this function fills it in from the version rest_no.
create or replace function kl_internal.current_version(p_state_id uuid)
returns kl_internal.state_versions
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_version kl_internal.state_versions%rowtype;
begin
    select version.* into v_version
    from kl_internal.states as state
    join kl_internal.state_versions as version
        on version.state_id = state.id and version.version_no = state.version_no
    where state.id = p_state_id;
    if v_version.rest is null then
        select version.rest into v_version.rest
        from kl_internal.state_versions as version
        where version.state_id = p_state_id and version.version_no = v_version.rest_no;
    end if;
    return v_version;
end;
$$;

-- One version, by number. OFFSET 0 forces an index lookup, whatever the row estimates. Inlined.
create or replace function kl_internal.version_of(p_state_id uuid, p_version_no bigint)
returns setof kl_internal.state_versions
language sql stable rows 1
as $$
    select version.*
    from kl_internal.state_versions as version
    where version.state_id = p_state_id and version.version_no = p_version_no
    offset 0;
$$;

-- The last version that is not a refresh, or a row of nulls.
create or replace function kl_internal.last_write(p_state_id uuid)
returns kl_internal.state_versions
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select version.*
    from kl_internal.state_versions as version
    where version.state_id = p_state_id and version.source <> 'refresh'
    order by version.version_no desc
    limit 1;
$$;

-- Whether a state is purged, given its columns pruned_versions and version_no: even its last
-- version is pruned, which kl.prune_state does only to a deleted state. Inlined.
create or replace function kl_internal.is_purged(
    p_pruned_versions int8multirange,
    p_version_no      bigint
)
returns boolean
language sql immutable parallel safe
as $$
    select p_pruned_versions @> p_version_no;
$$;

-- Construct the origin of a new version: the kind of write (its source), the client's operation,
-- the run, and the digest of the request, by which a retry is recognized. Inlined.
create or replace function kl_internal.new_origin(
    p_source    text,
    p_operation text default null,
    p_run_id    text default null,
    p_request   uuid default null
)
returns kl_internal.origin
language sql immutable parallel safe
as $$
    select (p_source, p_operation, p_run_id, p_request)::kl_internal.origin;
$$;

-- Construct the head of a state document for kl_internal.write_version: its top-level fields other
-- than resources and outputs. Inlined.
-- p_rest has the fields without a parameter of their own, such as check_results.
create or replace function kl_internal.new_document_head(
    p_serial            numeric default null,
    p_lineage           text default null,
    p_terraform_version text default null,
    p_rest              json default null
)
returns kl_internal.document_head
language sql immutable parallel safe
as $$
    select (p_serial, p_lineage, p_terraform_version, p_rest)::kl_internal.document_head;
$$;

-- The last 48 bits of an object's digest. A version's digest is the XOR of these bits over all of
-- its objects.
create or replace function kl_internal.digest_bits(p_digest uuid)
returns bigint
language sql immutable parallel safe
as $$
    select ('x' || pg_catalog.right(p_digest::text, 12))::bit(48)::bigint;
$$;

-- The unencrypted versions that have exactly the objects with these digests, even if they are
-- pruned. There are none if p_digests is null.
create or replace function kl_internal.versions_with(p_state_id uuid, p_digests uuid[])
returns setof kl_internal.state_versions
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select version.*
    from kl_internal.state_versions as version
    where version.state_id = p_state_id and not version.encrypted
        and version.object_count + version.output_count = cardinality(p_digests)
        and version.digest = (
            select coalesce(bit_xor(kl_internal.digest_bits(given.digest)), 0)
            from unnest(p_digests) as given (digest)
        );
$$;

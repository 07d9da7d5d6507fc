-- Providers look up most objects by name. In the wrong cluster or on the wrong server, they return
-- a "namesake": another object of the same name. So finding an object does not prove that a
-- provider has read the right place. Its identifier does: the region and account of its ARN, or
-- else its unique ID (inventory/object_identity.sql).
--
-- The rule: a refresh stores nothing if a provider configuration returns a namesake, a second of
-- its objects is gone or a namesake, and none keeps its identifier. One namesake alone was probably
-- created again by hand. An object without an identifier may be a namesake, too, so it proves
-- nothing if two objects with an identifier are gone, and none keeps its own.
--
--     object a     object b     object c     result
--     other        gone         unchanged    refused, unless the user accepts deletions
--     other        other        changed      refused, unless the user accepts deletions
--     gone         gone         unchanged    refused, unless the user accepts deletions
--     other        gone         same         stored: c proves the place
--     other        unchanged    changed      stored
--     gone         gone         gone         stored, but see refresh/unconfirmed_deletions.sql
--
-- The client's guard of plans judges by the same evidence (planning/guards/accounts.py).

create or replace function kl.place_evidence(p_state text, p_reads jsonb, p_slice text default '')
returns table (evidence text, objects bigint)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.find_state(p_state, 'state:read', p_slice);
    return query
    select judged.evidence, count(*)
    from jsonb_to_recordset(p_reads) as read (type text, stored text, live text, arguments text[])
    cross join lateral (
        select kl_internal.projected(read.stored::json), kl_internal.projected(read.live::json)
        offset 0  -- parsed once
    ) as parsed (stored, live)
    cross join lateral (
        select case
            -- An ARN that the block sets refers to another object (refuse_other_account.sql).
            when 'arn' <> all (read.arguments)
                and kl_internal.arn_places_differ(parsed.stored ->> 'arn', parsed.live ->> 'arn')
                then 'elsewhere'
            else kl_internal.evidence_of(read.type, parsed.stored, parsed.live, read.arguments)
        end
    ) as judged (evidence)
    group by judged.evidence
    order by judged.evidence;
end;
$$;

comment on function kl.place_evidence(text, jsonb, text) is
'Count what some reads of objects say about the account, cluster or server that a provider has read.

p_reads: [{"type", "stored", "live", "arguments"}], with the attributes before and after each read
as strings of JSON. live is null if the object is gone. arguments: the names that its resource block
sets, or null for all. evidence: "same", "other" or "gone" for an object with an identifier, which
is the region and account of its ARN, or else its unique ID; "unchanged" or "changed", by those
arguments, or "missing" for an object without one. Instead of "other", an object whose own ARN names
another region or account is "elsewhere", which outweighs all other evidence.
p_slice: the slice that the caller''s token covers. Nothing is stored.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- The evidence of one read. p_live: null if the object is gone. p_arguments: if given, only these
-- attributes can make it "changed". Some providers change another at every read, such as an ETag.
create or replace function kl_internal.evidence_of(
    p_type      text,
    p_stored    jsonb,
    p_live      jsonb,
    p_arguments text[] default null
)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_live is null and identifier.differs is null then 'missing'
        when p_live is null then 'gone'
        when identifier.differs then 'other'
        when not identifier.differs then 'same'
        when p_arguments is null and kl_internal.value_change(p_stored, p_live) is not null
            then 'changed'
        when exists (
            select
            from unnest(p_arguments) as argument (name)
            where kl_internal.value_change(
                jsonb_build_object(argument.name, p_stored -> argument.name),
                jsonb_build_object(argument.name, p_live -> argument.name)
            ) is not null
        ) then 'changed'
        else 'unchanged'
    end
    from (
        select kl_internal.identifiers_differ(p_type, p_stored, coalesce(p_live, p_stored))
    ) as identifier (differs);
$$;

-- Whether two sets of attributes have different identifiers. Null if either has none. Inlined.
create or replace function kl_internal.identifiers_differ(p_type text, p_stored jsonb, p_live jsonb)
returns boolean
language sql immutable
as $$
    select coalesce(
        kl_internal.arn_places_differ(p_stored ->> 'arn', p_live ->> 'arn'),
        kl_internal.unique_id(p_type, p_stored) <> kl_internal.unique_id(p_type, p_live)
    );
$$;

-- Apply the rule above to the providers' results in kl_internal.staged_objects.
-- p_paths: the refreshed addresses. p_unread: the objects without a result. Raises: KL001.
create or replace function kl_internal.refuse_other_place(
    p_run    kl_internal.refresh_runs,
    p_paths  kl_internal.paths,
    p_gone   bigint[],
    p_unread bigint[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_place record;
begin
    -- Parse the unchanged objects only if two are gone or one is a namesake, which is rare.
    if cardinality(p_gone) < 2
        and not exists (select from kl_internal.staged_namesakes(p_run.state_id))
    then
        return;
    end if;
    select
        coalesce(
            min(read.address) filter (where read.evidence = 'other'),
            min(read.address) filter (where read.evidence = 'gone')
        ) as address,
        read.provider, bool_or(read.evidence = 'other') as has_namesake
    into v_place
    from kl_internal.place_reads(p_run, p_paths, p_gone, p_unread) as read
    group by read.provider, read.slice
    having not bool_or(read.evidence = 'same') and case
        when bool_or(read.evidence = 'other')
            then count(*) filter (where read.evidence in ('other', 'gone', 'missing')) > 1
        else count(*) filter (where read.evidence = 'gone') > 1
            and bool_or(read.evidence in ('changed', 'unchanged'))
    end
    order by read.provider;
    if found then
        perform kl_internal.raise_wrong_place(v_place.address, v_place.provider, format(
            'the provider has %s %s, and no object with its stored unique ID, so the refresh stored'
            ' nothing and recorded no drift; check the cluster, context or server address. If the'
            ' objects were really deleted or created again, add -accept-deletions',
            case
                when v_place.has_namesake then 'returned another object of the same name for'
                else 'found other objects by their names, but not'
            end,
            v_place.address
        ));
    end if;
end;
$$;

-- The evidence of each object that a refresh has read, with its provider address and its permanent
-- slice. p_paths: the refreshed addresses. p_unread: the objects without a result. p_returned:
-- removed objects that the refresh restores.
create or replace function kl_internal.place_reads(
    p_run      kl_internal.refresh_runs,
    p_paths    kl_internal.paths,
    p_gone     bigint[],
    p_unread   bigint[],
    p_returned bigint[] default '{}'
)
returns table (id bigint, address text, provider text, slice text, evidence text)
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with slices as materialized (
        select slice.paths, slice.name from kl_internal.permanent_slices(p_run.state_id) as slice
    ),
    staged as materialized (
        select kl_internal.object_path(staged.address, staged.deposed) as path, staged.body
        from kl_internal.staged_objects as staged
        where staged.xact = pg_current_xact_id()
    )
    select
        object.id, object.address, coalesce(object.provider, block.provider),
        (select min(slice.name) from slices as slice where slice.paths @> object.path),
        kl_internal.evidence_of(block.type, parsed.stored, case
            when object.id in (select unnest(p_gone)) then null
            when staged.body is null then parsed.stored
            else kl_internal.projected(staged.body) -> 'attributes'
        end)
    from kl_internal.objects_of_refresh(p_run, p_paths, p_returned) as object
    cross join lateral kl_internal.block_of(p_run.state_id, object.block) as block
    cross join lateral (
        select coalesce(document -> 'attributes', document -> 'attributes_flat', '{}')
        from kl_internal.projected(object.body) as document
        offset 0  -- parsed once
    ) as parsed (stored)
    left join staged on staged.path = object.path
    where block.mode = 'managed' and object.id not in (select unnest(p_unread));
$$;

-- The objects that a refresh began with, and those that it restores (p_returned). Inlined.
create or replace function kl_internal.objects_of_refresh(
    p_run      kl_internal.refresh_runs,
    p_paths    kl_internal.paths,
    p_returned bigint[]
)
returns setof kl_internal.objects
language sql stable
as $$
    select stored.*
    from kl_internal.objects_at(p_run.state_id, p_run.from_no, p_paths) as stored
    where stored.closed_no is null  -- or else another client has written it since
    union all
    select removed.*
    from unnest(p_returned) as given (id)
    cross join lateral kl_internal.object_of(p_run.state_id, given.id) as removed;
$$;

-- The current objects whose staged object has another identifier. Inlined.
create or replace function kl_internal.staged_namesakes(p_state_id uuid)
returns setof kl_internal.objects
language sql stable
as $$
    select stored.*
    from kl_internal.staged_objects as staged
    cross join lateral kl_internal.open_object(
        p_state_id, kl_internal.object_path(staged.address, staged.deposed)
    ) as stored
    cross join lateral kl_internal.block_of(p_state_id, stored.block) as block
    cross join lateral (
        select
            kl_internal.projected(stored.body) -> 'attributes',
            kl_internal.projected(staged.body) -> 'attributes'
        offset 0  -- parsed once
    ) as parsed (stored, live)
    where staged.xact = pg_current_xact_id()
        and kl_internal.identifiers_differ(block.type, parsed.stored, parsed.live);
$$;

-- Refuse a refresh. Clients store the message where analysts read it, so it must quote no
-- attribute. Raises: KL001.
create or replace function kl_internal.raise_wrong_place(
    p_address  text,
    p_provider text,
    p_message  text,
    p_reason   text default 'wrong_place'
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    raise exception using
        errcode = 'KL001', message = p_message,
        detail = json_build_object(
            'address', p_address, 'provider', p_provider, 'reason', p_reason
        );
end;
$$;

-- The warnings of kl.rollback_state about changes made after the target version p_to_no.
-- p_restored: the old object rows that the rollback restores. p_closed: the current rows that it
-- replaces or removes. Both are IDs in kl_internal.objects. p_paths: the address ranges to roll
-- back, where '{(,)}' is the whole state. p_apply: false for a dry run. Each warn_of function
-- returns an array of messages, which may be empty.

create or replace function kl_internal.rollback_warnings(
    p_state    kl_internal.states,
    p_to_no    bigint,
    p_paths    kl_internal.paths,
    p_restored bigint[],
    p_closed   bigint[],
    p_apply    boolean
)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_restored || p_closed = '{}' then
        return '{}';
    end if;
    return kl_internal.warn_of_other_states(p_state.id, p_restored)
        || kl_internal.warn_of_moved_in(p_state.id, p_to_no, p_paths, p_closed)
        || array(
            select 'the next apply may destroy an object that has two addresses: '
                || kl_internal.name_some(array_agg(twin.address || ' and ' || twin.other_address))
            from kl_internal.second_addresses(p_state.id, p_restored, p_closed) as twin
            where p_paths <> '{(,)}'
            having count(*) > 0
        )
        || array(
            select format(
                'this does not return %s to the state %s; kl state mv -to-state does',
                kl_internal.name_some(array_agg(move.to_address)), move.other_state
            )
            from kl_internal.moves as move
            cross join lateral kl_internal.open_object(
                p_state.id, kl_internal.address_path(move.to_address)
            ) as arrived
            where move.state_id = p_state.id and move.version_no > p_to_no and move.has_arrived
                and arrived.id in (select unnest(p_closed))
            group by move.other_state
        )
        || kl_internal.warn_of_other_outputs(p_state.id, p_to_no, p_paths)
        || kl_internal.warn_of_several_changes(
            p_state, p_to_no, p_restored || p_closed, p_paths <> '{(,)}', p_apply
        );
end;
$$;

-- Return a warning that lists the outputs outside p_paths which differ from version p_to_no. A
-- rollback or an undo that is limited to p_paths does not restore them.
create or replace function kl_internal.warn_of_other_outputs(
    p_state_id uuid,
    p_to_no    bigint,
    p_paths    kl_internal.paths
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select format(
            'these outputs still differ from v%s: %s', p_to_no,
            kl_internal.name_some(array_agg(coalesce(present.address, old.address)))
        )
        from kl_internal.open_objects(p_state_id, outputs.paths) as present
        full join kl_internal.objects_at(p_state_id, p_to_no, outputs.paths) as old
            on old.path = present.path
        where present.digest is distinct from old.digest
        having count(*) > 0
    )
    from (
        select kl_internal.paths(kl_internal.path_range(E'output\x02', E'output\x03')) - p_paths
    ) as outputs (paths);
$$;

-- Warn if a rollback covers the new address of a moved object, but not the old one. The object then
-- leaves the state.
create or replace function kl_internal.warn_of_moved_in(
    p_state_id uuid,
    p_to_no    bigint,
    p_paths    kl_internal.paths,
    p_closed   bigint[]
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    select array(
        select 'Terraform forgets a moved object unless you name both of its addresses: '
            || kl_internal.name_some(array_agg(link.previous_address || ' and ' || content.address))
        from unnest(p_closed) as closed (id)
        cross join lateral kl_internal.object_of(p_state_id, closed.id) as object
        cross join lateral kl_internal.objects_ever_at(p_state_id, array[object.path]) as content
        cross join lateral kl_internal.link_to(p_state_id, content.id) as link
        where p_paths <> '{(,)}' and content.opened_no > p_to_no
            and link.relation = 'moved' and link.previous_id is not null
            and not p_paths @> kl_internal.address_path(link.previous_address)
        having count(*) > 0
    );
$$;

-- Warn if a rollback of the objects p_ids undoes several changes. The warnings suggest -undo for
-- the first change alone, and list the later ones. p_is_narrowed: the user has given addresses, so
-- the suggested command must be limited to addresses too.
create or replace function kl_internal.warn_of_several_changes(
    p_state       kl_internal.states,
    p_to_no       bigint,
    p_ids         bigint[],
    p_is_narrowed boolean,
    p_apply       boolean
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    with writes as (
        select
            object.path, object.address, write.no,
            min(object.id) filter (where object.closed_no = write.no) as closed_id,
            min(object.id) filter (where object.opened_no = write.no) as opened_id
        from kl_internal.objects_ever_at(p_state.id, array(
            select distinct object.path
            from unnest(p_ids) as given (id)
            cross join lateral kl_internal.object_of(p_state.id, given.id) as object
        )) as object
        cross join lateral (values (object.opened_no), (object.closed_no)) as write (no)
        where write.no > p_to_no
        group by object.path, object.address, write.no
    ),
    changes as materialized (
        select
            max(version.version_no) as version_no, min(version.actor) as actor,
            array_agg(distinct write.address) as addresses,
            row_number() over (order by min(version.version_no)) as position,
            count(*) over () as total
        from writes as write
        cross join lateral kl_internal.version_of(p_state.id, write.no) as version
        -- Do not count refreshes. If the user has given addresses, also skip the writes that only
        -- refreshed a resource or updated details such as its dependencies.
        where not kl_internal.is_refresh(version) and not (
            p_is_narrowed and not starts_with(write.address, 'output.')
            and kl_internal.is_incidental(version, write.path, write.closed_id, write.opened_id)
        )
        group by version.run_id, case when version.run_id is null then version.version_no end
    )
    select array(
        select case
            when change.position = 1 then format(
                'this undoes %s changes; to undo only the first, %suse: kl rollback -state %s '
                    '-undo v%s%s -dry-run',
                change.total,
                case when p_apply then
                    format('take this back with -undo v%s, and then ', p_state.version_no + 1)
                end,
                kl_internal.shell_word(kl_internal.short_name(p_state)),
                change.version_no, (
                    select string_agg(' ' || kl_internal.shell_word(written.address), '')
                    from unnest(change.addresses) as written (address)
                    where p_is_narrowed
                )
            )
            else format(
                'it also undoes v%s by %s: %s', change.version_no, change.actor,
                kl_internal.name_some(change.addresses)
            )
        end
        from changes as change
        where change.total > 1
        order by change.position
    );
$$;

-- Refuse a rollback of p_paths if the object of an old row in p_restored has since moved outside
-- p_paths. Restoring the row would give the object two addresses. Raises: KL001.
create or replace function kl_internal.refuse_half_of_move(
    p_state    kl_internal.states,
    p_paths    kl_internal.paths,
    p_restored bigint[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_addresses text[];
    v_phrases   text[];
    v_pairs     text;
begin
    select
        array_agg(distinct old.address), array_agg(old.address || ' to ' || later.address),
        string_agg(distinct concat_ws(
            ' ', kl_internal.shell_word(later.address), kl_internal.shell_word(old.address)
        ), ' ')
    into v_addresses, v_phrases, v_pairs
    from unnest(p_restored) as restored (id)
    cross join lateral kl_internal.object_of(p_state.id, restored.id) as old
    cross join lateral kl_internal.block_of(p_state.id, old.block) as block
    cross join lateral kl_internal.later_contents(p_state.id, old.id) as later
    where block.mode = 'managed' and later.closed_no is null and not p_paths @> later.path;
    if v_addresses is not null then
        raise exception using
            errcode = 'KL001', detail = json_build_object('addresses', v_addresses),
            message = format(
                'a move has taken %s, so one object would have two addresses; name both '
                    'addresses, or run: kl state mv -state %s %s',
                kl_internal.name_some(v_phrases),
                kl_internal.shell_word(kl_internal.short_name(p_state)), v_pairs
            );
    end if;
end;
$$;

-- Format names for a message: the first ten distinct ones, sorted, and then "and N more" if needed.
create or replace function kl_internal.name_some(p_names text[])
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select array_to_string((array_agg(given.name order by given.name collate "C"))[:10], ', ')
        || case when count(*) > 10 then format(' and %s more', count(*) - 10) else '' end
    from (select distinct unnest(p_names)) as given (name);
$$;

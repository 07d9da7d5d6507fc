-- Return one "step" for each object that a change wrote, which says what the change did to it.
-- p_saves: the change's version numbers. A "content" is a row of kl_internal.objects. old_id and
-- new_id are the contents before and after the change, and current_id is the content that the
-- object's new address has now. A path is an address in sortable form (core/address_path.sql).
-- "Bookkeeping" is a difference that is not an update, such as a new computed value.
--
--     kind         the change has                                its undo
--     added        added the object                              removes it
--     removed      removed it (a replacement also has "added")   restores it
--     edited       updated or deposed it, and perhaps moved it   restores the old content
--     moved        only moved it                                 moves the current content back
--     relinked     changed only its dependencies or provider,    restores the old content
--                  and nothing has written it since
--     restored     updated it, and it has its old content again  leaves it
--     bookkeeping  changed only its bookkeeping                  leaves it
--     superseded   written an output or a data source that has   leaves it
--                  changed again
create or replace function kl_internal.undo_steps(p_state_id uuid, p_saves int8multirange)
returns setof kl_internal.undo_step
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    with changes as materialized (
        select change.old_id, change.new_id
        from kl_internal.own_changes(
            p_state_id, lower(p_saves) - 1, upper(p_saves) - 1,
            int8multirange(range_merge(p_saves)) - p_saves
        ) as change
    ),
    -- For each object that existed before the change, follow its updates and moves to the last
    -- content that the change wrote.
    followed as materialized (
        select change.old_id, own.last_id, own.is_edited
        from changes as change
        cross join lateral (
            select
                (array_agg(later.id order by later.version_no desc))[1] as last_id,
                bool_or(kl_internal.is_edited_content(p_state_id, later.id)) as is_edited
            from kl_internal.later_contents(p_state_id, change.old_id) as later
            where p_saves @> later.version_no
        ) as own
        where change.old_id is not null
    ),
    pairs as materialized (
        select followed.old_id, written.new_id, followed.is_edited
        from followed
        full join (select change.new_id from changes as change where change.new_id is not null)
            as written on written.new_id = followed.last_id
    ),
    -- The paths that no longer have the content which the change left there.
    rewritten as materialized (
        select named.path
        from changes as change
        cross join lateral kl_internal.object_of(
            p_state_id, coalesce(change.new_id, change.old_id)
        ) as named
        left join lateral kl_internal.open_object(p_state_id, named.path) as present on true
        where present.digest is distinct from
            case when change.new_id is not null then named.digest end
            or starts_with(named.address, 'output.') and exists (
                -- Also include an output that a concurrent run wrote between two of the change's
                -- versions.
                select
                from kl_internal.objects_ever_at(p_state_id, array[named.path]) as other
                cross join kl_internal.object_of(p_state_id, change.old_id) as old
                where other.opened_no between old.closed_no and upper(p_saves) - 1
                    and not p_saves @> other.opened_no
            )
    )
    select
        case
            when block.mode <> 'managed'
                and (old.path in (table rewritten) or new.path in (table rewritten))
                then 'superseded'
            when old.id is null then 'added'
            when new.id is null then 'removed'
            when pair.is_edited and old.path = new.path and present.digest = old.digest
                then 'restored'
            when pair.is_edited or block.mode = 'output' or old.deposed is distinct from new.deposed
                then 'edited'
            when old.address <> new.address then 'moved'
            when new.id = present.id and old.body::text = new.body::text then 'relinked'
            else 'bookkeeping'
        end,
        block.mode, old.id, old.path, old.address, new.id, new.path, new.address, present.id
    from pairs as pair
    left join lateral kl_internal.object_of(p_state_id, pair.old_id) as old on true
    left join lateral kl_internal.object_of(p_state_id, pair.new_id) as new on true
    left join lateral kl_internal.open_object(p_state_id, new.path) as present on true
    cross join lateral kl_internal.block_of(p_state_id, coalesce(new.block, old.block)) as block;
$$;

-- Whether a content differs from its predecessor (the same object's previous content) by more than
-- an address or bookkeeping. Returns null if it has no predecessor.
create or replace function kl_internal.is_edited_content(p_state_id uuid, p_id bigint)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        select case
            when link.relation = 'updated' or old_block.type <> new_block.type then true
            when old.body::text = new.body::text then false
            -- Count any difference as an edit if a state edit or a rollback wrote it. Both write
            -- every value on purpose, even a computed attribute.
            when version.source in ('edit', 'rollback') then true
            when link.relation in ('bookkeeping', 'identical') then false
            else kl_internal.object_values(old.body) <> kl_internal.object_values(new.body)
        end
        from kl_internal.link_to(p_state_id, p_id) as link
        cross join lateral kl_internal.object_of(p_state_id, link.previous_id) as old
        cross join lateral kl_internal.object_of(p_state_id, link.id) as new
        cross join lateral kl_internal.block_of(p_state_id, old.block) as old_block
        cross join lateral kl_internal.block_of(p_state_id, new.block) as new_block
        cross join lateral kl_internal.version_of(p_state_id, new.opened_no) as version
    );
end;
$$;

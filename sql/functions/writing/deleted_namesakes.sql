-- A deleted state stays in the history views, and the next state of its name or source often has
-- the same secrets. So the marks of that state also apply to the deleted one.
create or replace function kl_internal.mark_deleted_namesakes(p_state_id uuid, p_paths text[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_deleted_id uuid;
begin
    for v_deleted_id in
        select deleted.id
        from kl_internal.states as marked
        join kl_internal.states as deleted
            on deleted.name = marked.name or deleted.origin = marked.origin
        where marked.id = p_state_id and deleted.environment_id = marked.environment_id
            and deleted.deleted_at < coalesce(marked.deleted_at, 'infinity')
            and exists (select from kl_internal.blocks as block where block.state_id = deleted.id)
        order by deleted.id
    loop
        insert into kl_internal.sensitive_marks (
            state_id, config_path, digest, marks, upstream, output
        )
        select v_deleted_id, mark.config_path, mark.digest, mark.marks, mark.upstream, mark.output
        from kl_internal.sensitive_marks as mark
        where mark.state_id = p_state_id and mark.config_path = any (p_paths)
        on conflict (state_id, config_path, digest) do nothing;
        if found then
            perform kl_internal.invalidate_states(array[v_deleted_id]);
            perform kl_internal.share_marks(v_deleted_id, p_paths);
        end if;
    end loop;
end;
$$;

-- The same for the marks that earlier releases have stored.
create or replace function kl_internal.mark_stored_namesakes()
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.mark_deleted_namesakes(mark.state_id, array_agg(mark.config_path))
    from kl_internal.sensitive_marks as mark
    group by mark.state_id;
$$;

-- If some objects block an undo, the error message suggests a command that undoes the other
-- objects. The suggestion is tested with a dry run, so it passes the same checks as the undo
-- itself. A "step" is what the change did to one object (undo_steps.sql).

-- Return the suggestion to append to the error message, or "" if no step can be undone. The caller
-- must raise that error, to discard the objects that the dry run has put into staged_objects.
-- p_saves: the version numbers of the change. p_blocked: the addresses that blocked the full undo.
-- p_apply: false adds -dry-run to the suggested command.
create or replace function kl_internal.advise_partial_undo(
    p_state   kl_internal.states,
    p_saves   int8multirange,
    p_steps   kl_internal.undo_step[],
    p_blocked jsonb,
    p_apply   boolean,
    p_slice   text
)
returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_blocked jsonb := p_blocked;
    v_detail  jsonb;
    v_tried   kl_internal.undo_step[] := p_steps;
    v_steps   kl_internal.undo_step[];
    v_foreign text;
begin
    -- Drop the blocked steps and try the remaining ones, until a dry run passes. Give up if no step
    -- remains, or if none was dropped.
    loop
        v_steps := kl_internal.steps_apart_from(
            v_tried, array(select jsonb_array_elements_text(v_blocked))
        );
        if cardinality(v_steps) in (0, cardinality(v_tried)) then
            return '';
        end if;
        begin
            perform kl_internal.stage_undo(p_state, p_saves, v_steps, p_apply => false);
            exit;
        exception when sqlstate 'KL001' or sqlstate 'KL202' or sqlstate 'KL307' then
            get stacked diagnostics v_detail = pg_exception_detail;
            v_blocked := v_detail -> 'addresses';
            v_tried := v_steps;
        end;
    end loop;
    -- The suggested command names the whole state and no slice, so it will not warn of objects
    -- outside p_slice. Add those warnings to this message instead.
    select string_agg('; ' || warning.message, '') into v_foreign
    from unnest(kl_internal.warn_of_owners(
        p_state.id, p_slice, kl_internal.describe_steps(p_state.id, v_steps)
    )) as warning (message);
    return (
        select format(
            '%s. To undo the rest, run: kl rollback -state %s -undo v%s %s%s', v_foreign,
            kl_internal.shell_word(kl_internal.short_name(p_state)), upper(p_saves) - 1,
            string_agg(
                distinct kl_internal.shell_word(coalesce(step.old_address, step.new_address)), ' '
            ),
            case when not p_apply then ' -dry-run' end
        )
        from unnest(v_steps) as step
    );
end;
$$;

-- The steps that can be undone without touching p_addresses. An address selects every step whose
-- old or new address is at or below it, so leaving out a step excludes both of its addresses. For
-- example, with the moves a to b and b to c, excluding a also excludes b, and thus both moves.
create or replace function kl_internal.steps_apart_from(
    p_steps     kl_internal.undo_step[],
    p_addresses text[]
)
returns kl_internal.undo_step[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_steps   kl_internal.undo_step[] := p_steps;
    v_blocked kl_internal.paths := kl_internal.paths_below(p_addresses);
begin
    while v_blocked <> '{}' loop
        select
            coalesce(array_agg(step) filter (where not ends.paths && v_blocked), '{}'),
            coalesce(range_agg(ends.paths) filter (where ends.paths && v_blocked), '{}')
        into v_steps, v_blocked
        from unnest(v_steps) as step
        cross join lateral kl_internal.paths_below(
            array_remove(array[step.old_address, step.new_address], null)
        ) as ends (paths)
        -- Drop the steps that changed only dependencies or the provider. The suggested command
        -- lists addresses, and select_steps never selects those steps by address.
        where step.kind <> 'relinked';
    end loop;
    return v_steps;
end;
$$;

-- The warnings of hidden_words.sql look at current objects. A query of the history can also compare
-- a word that only an earlier content has. Masking the whole history would take too long for a
-- warning, so change_index has the paths of those words.
create or replace view kl.past_hidden_words
with (security_barrier)
as
select distinct state.id as state_id, state.name as state_name, past.type, past.attribute
from (
    select
        indexed.state_id, coalesce(indexed.new_id, indexed.old_id) as id, indexed.type,
        unnest(indexed.hidden_word_paths) as attribute
    from kl_internal.indexed_changes as indexed
    where indexed.hidden_word_paths is not null
    union all
    select
        queued.state_id, coalesce(queued.new_id, queued.old_id), queued.type,
        unnest(queued.hidden_word_paths)
    from kl_internal.unindexed_changes as queued
) as past
join kl_internal.permitted_states as state on state.id = past.state_id
join kl_internal.objects as object on object.state_id = past.state_id and object.id = past.id
where object.closed_no is not null or state.deleted_at is not null;

comment on view kl.past_hidden_words is
'The attributes in which words are hidden in past contents of objects, for each state and type.

attribute is a path without list indexes, as kl.exempt_attribute takes it. For current objects, see
the column hidden_words of kl.resources.';

-- The warning for a statement that compares such words, or no row. p_reads is as for
-- kl.query_notices. p_environment, p_states and p_types select the objects. Null means all.
create or replace function kl_internal.describe_past_words(
    p_reads       jsonb,
    p_environment text,
    p_states      text[],
    p_types       text[]
)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew. A cached plan would keep an old value of kl.local, the setting that makes
-- views skip other databases.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_past constant text[] := '{
        inventory_at, inventory_history, resources_at, resource_at, resource_history,
        resource_changes, resource_timeline, diff_versions
    }';
    v_reads_all constant boolean := p_reads @> '{"compares_text": true}'
        and p_reads -> 'sources' ?| v_past;
    v_compared  constant jsonb[] := array(
        select path
        from jsonb_array_elements(p_reads -> 'paths') as path
        where path -> 'sources' ?| v_past and path @> '{"reports_masks": true}'
            and (path @> '{"is_compared": true}' or path @> '{"is_grouped": true}')
    );
    v_excluded  uuid[];
begin
    if v_reads_all is not true and v_compared = '{}' then
        return;
    end if;
    -- Exclude the states of other environments, because states_in_focus omits deleted states.
    v_excluded := array(
        select unnest(kl_internal.states_in_focus(null, p_states))
        except
        select unnest(kl_internal.states_in_focus(p_environment, p_states))
    );
    return query
    select format(
        'results may be incomplete: words are hidden in past values of %s in %s; if they are'
            ' harmless, an administrator can show them with kl.exempt_attribute(TYPE, ATTRIBUTE);'
            ' see the view past_hidden_words',
        kl_internal.first_names(array_agg(distinct past.attribute collate "C")),
        kl_internal.first_names(
            array_agg(distinct kl_internal.short_name_anywhere(past.state_id) collate "C")
        )
    )
    from kl.past_hidden_words as past
    where past.state_id <> all (v_excluded)
        and (p_states is null or past.state_name = any (p_states))
        and (p_types is null or past.type = any (p_types))
        and (v_reads_all or exists (
            select
            from unnest(v_compared) as compared (path)
            where starts_with(past.attribute || '.', kl_internal.exempt_path(kl_internal.strings_of(
                jsonb_path_query_array(compared.path, '$.steps[*] ? (@.type() == "string")')
            )) || '.')
        ))
    having count(*) > 0;
end;
$$;

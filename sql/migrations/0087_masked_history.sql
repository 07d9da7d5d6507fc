-- The existing rows lack the new columns.
truncate kl_internal.change_index;
insert into kl_internal.change_backlog (state_id, versions)
select state.id, '{[1,)}' from kl_internal.states as state;

alter table kl_internal.change_index
    -- The masked attributes of new_id. The next five columns derive from them.
    add column attributes jsonb,
    add column hidden_words text[],
    add column tags jsonb,
    add column tags_status text,
    add column account text,
    add column region text,
    -- The revision from which the column changes leads to new_id.
    add column compared_id bigint,
    -- The masked diff, as in kl.resource_changes.
    add column changes jsonb;

-- The new index also finds the rows of a version.
drop index kl_internal.change_index_version_idx;
create index change_index_version_idx on kl_internal.change_index (state_id, version_no, new_id);

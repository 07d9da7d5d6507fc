alter table kl_internal.change_index
    -- The paths of the strings with hidden words, without list indexes. Null if there are none. See
    -- functions/notices/past_hidden_words.sql.
    add column hidden_word_paths text[];

create index change_index_hidden_words_idx on kl_internal.change_index (state_id)
where hidden_word_paths is not null;

-- The attributes whose words show even if they are not plain: see
-- functions/masking/exempt_attribute.sql.
create table kl_internal.exempt_attributes (
    -- A resource type, or '' for outputs.
    type      text not null,
    -- A path without list indexes, such as environment.variables.RELEASE.
    attribute text not null,
    constraint exempt_attributes_pkey primary key (type, attribute)
);

alter table kl_internal.resource_cache
    -- The attributes in which words are hidden because they are not plain. Null if there are none.
    add column hidden_words text[],
    -- The digests of the identifiers in those words: see references/resource_identifiers.sql.
    add column hidden_identifiers jsonb,
    -- The length of the attributes as text, before any word is hidden.
    add column bytes integer;

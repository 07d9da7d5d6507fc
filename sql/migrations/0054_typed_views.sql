-- The types of attributes, from the catalog and from kl provider import. They decide the columns of
-- typed views (functions/typed_views), and never what is masked. Rows are only added.
create table kl_internal.attribute_types (
    type      text not null,
    digest    uuid not null,  -- of releases
    releases  jsonb not null,  -- an array; kl.import_provider_schemas has its grammar
    constraint attribute_types_pkey primary key (type, digest)
);

-- The views that kld views has created. A backup lacks schema types, so a restore needs this table.
create table kl_internal.typed_views (
    type            text not null,
    name            text not null,  -- differs from the type only if that is too long
    included_types  text[] not null,  -- the type and its synonyms
    constraint typed_views_pkey primary key (type),
    constraint typed_views_name_key unique (name)
);

-- The columns of those views that show attributes. Rows are only added.
create table kl_internal.typed_columns (
    type      text not null,
    name      text not null,
    no        integer not null,  -- orders the columns
    sql_type  text not null,
    is_mixed  boolean not null,  -- the releases disagreed on the type when it was added
    keys      text[] not null,  -- identify the attribute: {metadata_options,http_tokens}
    steps     jsonb not null,  -- the same with indexes: ["metadata_options", 0, "http_tokens"]
    constraint typed_columns_pkey primary key (type, name),
    constraint typed_columns_view_fkey foreign key (type) references kl_internal.typed_views (type)
);

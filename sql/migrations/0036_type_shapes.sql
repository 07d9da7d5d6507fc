-- The attributes of resource types and data sources, from the catalog and from kl provider import.
-- They serve only masking (functions/schemas). Rows are never changed or removed, so an attribute
-- that one schema has called sensitive stays masked.
create table kl_internal.type_shapes (
    type         text not null,
    mode         text not null,
    source       text not null,  -- of the provider, under the Terraform registry's name
    digest       uuid not null,  -- of shapes
    is_imported  boolean not null,
    marks        jsonb not null,  -- the sensitive paths of all shapes
    shapes       jsonb not null,  -- an array
    constraint type_shapes_pkey primary key (type, mode, source, digest)
);

-- untraced: only Terraform before 0.15 has saved the object. The installer fills the column for
-- existing rows (functions/writing/untraced_secrets.sql).
alter table kl_internal.objects add column untraced boolean not null default false;

create index objects_untraced_idx on kl_internal.objects (state_id, closed_no) where untraced;
create index objects_untraced_body_idx on kl_internal.objects (hashtext(body::text)) where untraced;

-- Why the object has masked strings that are not known to be secrets: see kl_internal.contents.
alter table kl_internal.resource_cache add column hidden_cause text;

create index resource_cache_hidden_cause_idx on kl_internal.resource_cache (state_id)
    where hidden_cause is not null;

-- base_no: the version at which the slice of a plan was created. Null: use serial_no.
-- superseded: the outputs that its last write left as another client had written them since.
alter table kl_internal.slices
    add column base_no bigint,
    add column superseded text[] not null default '{}';

alter type kl_internal.document_changes add attribute superseded text[];

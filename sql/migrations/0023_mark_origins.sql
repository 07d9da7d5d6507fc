-- Marks record the output that caused them, and outputs that a reader does not use cause none.
-- The new tables have no foreign keys, like the objects.

-- upstream, output: the output whose secret was found, with its state as the reader names it. Both
-- are null for a mark of Terraform, and '' where an earlier release did not record them.
alter table kl_internal.sensitive_marks add column upstream text, add column output text;

-- The digest of a mark of Terraform also covers its address. That of its copy after a rename does
-- not, so the marks of renamed resources cannot be told apart, and count as Terraform's.
update kl_internal.sensitive_marks as m
set upstream = '', output = '', digest = gen_random_uuid()
where m.digest = encode(substr(sha256(convert_to(m.marks::text, 'UTF8')), 1, 16), 'hex')::uuid
    and not exists (
        select
        from kl_internal.renames as r
        where r.state_id = m.state_id and r.config_path = m.config_path
    );

create index sensitive_marks_derived_idx on kl_internal.sensitive_marks (state_id)
    where upstream is not null;

-- output: its name, or '' where an earlier release did not record it. From now on, digest covers
-- the name and the value.
alter table kl_internal.output_secrets add column output text not null default '';

-- outputs: all that kl has ever seen the reader use; '*' stands for any. Null: it has seen none.
alter table kl_internal.upstreams add column outputs text[];

-- has_reads: kl has recorded the outputs that this run uses.
alter table kl_internal.apply_runs add column has_reads boolean not null default false;

-- The objects of a configuration that kl has read, so that upstreams.outputs applies to them.
create table kl_internal.known_objects (
    state_id  uuid not null,
    id        bigint not null,
    constraint known_objects_pkey primary key (state_id, id)
);

-- The matches that an administrator has rejected (kl.remove_marks).
-- digest: of the configuration path, the mark and the value, so another value is marked again.
create table kl_internal.removed_marks (
    state_id  uuid not null,
    digest    uuid not null,
    constraint removed_marks_pkey primary key (state_id, digest)
);

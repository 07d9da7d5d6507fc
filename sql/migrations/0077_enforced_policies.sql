-- See functions/locks/enforced_policies.sql.
alter table kl_internal.policies
    add column is_enforced boolean not null default false,
    add constraint policies_level_check check (not (is_enforced and is_advisory));

alter table kl_internal.apply_runs
    -- The enforced policies that the plan has passed, or that an administrator has overridden.
    add column admitted_by text[];

create index events_bypass_idx on kl_internal.events (state_id, (detail ->> 'version_no'))
    where kind = 'bypass_policy';
create index events_refusal_idx on kl_internal.events (state_id, md5(detail #>> '{lock,ID}'))
    where kind = 'refuse_apply';

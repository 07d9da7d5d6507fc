-- Several grants for each token and rule.

-- grants: [{"permissions", "environment_id", "state_prefix", "slice"}]. A null limit is no limit.
alter table kl_internal.tokens add column grants jsonb;
alter table kl_internal.rules add column grants jsonb;

update kl_internal.tokens as t
set grants = jsonb_build_array(jsonb_build_object(
    'permissions', t.permissions, 'environment_id', t.environment_id,
    'state_prefix', t.state_prefix, 'slice', t.slice
));
update kl_internal.rules as r
set grants = jsonb_build_array(jsonb_build_object(
    'permissions', r.permissions, 'environment_id', r.environment_id,
    'state_prefix', r.state_prefix, 'slice', r.slice
));

alter table kl_internal.tokens
    alter column grants set not null,
    drop column permissions, drop column environment_id, drop column state_prefix,
    drop column slice;
alter table kl_internal.rules
    alter column grants set not null,
    drop column permissions, drop column environment_id, drop column state_prefix,
    drop column slice;

-- The fields stay, because the options of foreign servers contain such a row as text.
alter type kl_internal.caller rename to access_grant;
create type kl_internal.caller as (principal text, identity jsonb);

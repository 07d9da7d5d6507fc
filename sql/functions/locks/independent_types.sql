-- The resource types that are known to rewrite no other object, so that they take no turn as the
-- entries of a parent (turns.sql). A missing type only waits needlessly, but a wrong one can lose
-- an update.
create or replace view kl.independent_types as
select member.type, known.reason
from (values
    ('The service adds and removes each record by itself.', array[
        'aws_route53_record', 'google_dns_record_set'
    ]),
    ('Each has requests of its own.', array[
        'github_*', 'helm_release', 'restapi_object', 'vault_generic_secret', 'vault_kv_secret*'
    ]),
    ('The provider sends an ETag, and retries after a conflict.', array['google_*_iam_member']),
    ('The provider locks in the database.', array[
        'postgresql_default_privileges', 'postgresql_grant'
    ])
) as known (reason, types)
cross join unnest(known.types) as member (type);

comment on view kl.independent_types is
'The resource types that are known to rewrite no other object, and so take no turn for a parent.

In type, * stands for any text. independent_types in .kl.toml adds patterns. The list is
model-labelled.';

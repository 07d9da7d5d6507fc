-- The resource types that take no turn for the objects that they name (turns.sql), and that are
-- children only with a reference (plans/changed_children.sql). A missing type only waits or stops
-- needlessly, but a wrong one can lose an update. So a type is listed only if:
--
-- - it writes no other object, or the service refuses such a write if it is out of date; and
-- - the update of an object that it names does not send the type's objects back.
--
-- The list is model-labelled from the sources in examined_providers.sql. For Route 53 and GitHub,
-- that is the API operations that each type calls, and the updates of GitHub's repositories, teams
-- and environments. Helm was only scanned. For the others, the functions that write were read.
create or replace view kl.independent_types as
select member.type, known.reason
from (values
    ('A request changes one record set, and the zone''s update sends none.', array[
        'aws_route53_record',
        'google_dns_record_set'
    ]),

    -- Topics, pages and the default branch are absent, because a repository's update can send them.
    -- So are the repositories of an organization's secret or variable, and the types that set a
    -- whole list. Files are absent because their commits move one branch.
    ('Each object has requests of its own, and its parent''s update does not send it.', array[
        'github_actions_environment_secret',
        'github_actions_environment_variable',
        'github_actions_secret',
        'github_actions_variable',
        'github_branch_protection',
        'github_codespaces_secret',
        'github_dependabot_secret',
        'github_issue_label',
        'github_membership',
        'github_repository_autolink_reference',
        'github_repository_collaborator',
        'github_repository_deploy_key',
        'github_repository_environment',
        'github_repository_environment_deployment_policy',
        'github_repository_ruleset',
        'github_repository_webhook',
        'github_team_membership',
        'github_team_repository'
    ]),

    -- The members of a BigQuery dataset send no ETag, so they have a row in shared_parents.sql.
    ('The provider sends the policy''s ETag, and reads it again after a conflict.', array[
        'google_*_iam_member'
    ]),

    ('A release only reads its chart.', array['helm_release']),

    ('One transaction revokes and grants the privileges of one role, under a lock.', array[
        'postgresql_default_privileges',
        'postgresql_grant'
    ]),

    ('An object sends only its own data, although its path is that of a collection.', array[
        'restapi_object'
    ]),

    -- vault_generic_secret and vault_kv_secret are absent: they write any path, such as a group's.
    ('A secret writes only its own path in the mount.', array['vault_kv_secret_v2'])
) as known (reason, types)
cross join unnest(known.types) as member (type);

comment on view kl.independent_types is
'The resource types that are known to rewrite no other object, and so take no turn for a parent.

In type, * stands for any text. A type that kl.shared_parents lists takes that turn regardless.
independent_types in .kl.toml adds patterns. The list is model-labelled from the providers'' source
code.';

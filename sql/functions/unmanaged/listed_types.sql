-- To find unmanaged objects, the AWS provider runs "lists": each enumerates one resource type in
-- one account and region. This file defines the listed types, how states name their objects, and
-- which objects are ignored because AWS or a controller creates them. pyengine/refresh/aws.py has
-- the provider's side.

-- The resource types that are searched for unmanaged objects: those that exist independently, and
-- cost money, hold data or grant access. Rules, attachments and settings belong to a parent object,
-- so drift detection covers them.
--
-- Add a type only after checking which API requests the real provider sends to list it. Listing
-- aws_ssm_parameter, for example, decrypts every parameter.
create or replace view kl_internal.listed_types as
select
    listed.type,
    -- The only field of the type's resource identity. It is also an attribute, and the import ID.
    listed.field,
    -- The text before the ID in the result of kl_internal.short_arn, such as ec2:vpc/. Empty for a
    -- global type, or an ID that is an ARN.
    coalesce(listed.arn_prefix, '') as arn_prefix,
    -- Objects of a global type have no region, and their tags are not read.
    listed.arn_prefix is null as is_global,
    -- Whether the ID alone identifies an object, without comparing the account and region. That
    -- holds for a generated ID or a bucket's name, even if the object is shared or has moved.
    listed.field in ('id', 'zone_id', 'bucket') as has_unique_id,
    -- Whether the provider reads each object while listing this type, and silently omits the
    -- objects that the AWS role may not read.
    listed.type in (
        'aws_kms_key', 'aws_lambda_function', 'aws_s3_bucket', 'aws_secretsmanager_secret',
        'aws_sqs_queue'
    ) as skips_unreadable,
    -- The arguments that the provider gets for the list. Only unattached volumes are listed,
    -- because an attached volume is part of its instance.
    case listed.type
        when 'aws_ebs_volume' then '{"filter": [{"name": "status", "values": ["available"]}]}'
        else '{}'
    end::jsonb as config,
    -- Other resource types that can manage an object of this type, as {type: attribute with its
    -- ID}.
    case listed.type
        when 'aws_instance' then '{"aws_spot_instance_request": "spot_instance_id"}'
        when 'aws_dynamodb_table' then '{"aws_dynamodb_table_replica": "arn"}'
        when 'aws_kms_key' then '{"aws_kms_external_key": "id", "aws_kms_replica_key": "id"}'
        when 'aws_vpc_endpoint' then '{"aws_opensearchserverless_vpc_endpoint": "id"}'
        when 'aws_route53_zone' then '{
            "aws_service_discovery_private_dns_namespace": "hosted_zone",
            "aws_service_discovery_public_dns_namespace": "hosted_zone"
        }'
        else '{}'
    end::jsonb as other_owners,
    'hashicorp/aws 6.46' as tested_release
from (values
    ('aws_instance', 'id', 'ec2:instance/'),
    ('aws_ebs_volume', 'id', 'ec2:volume/'),
    ('aws_nat_gateway', 'id', 'ec2:natgateway/'),
    ('aws_security_group', 'id', 'ec2:security-group/'),
    ('aws_subnet', 'id', 'ec2:subnet/'),
    ('aws_vpc', 'id', 'ec2:vpc/'),
    ('aws_vpc_endpoint', 'id', 'ec2:vpc-endpoint/'),
    ('aws_lb', 'arn', ''),
    ('aws_api_gateway_rest_api', 'id', 'apigateway:/restapis/'),
    ('aws_apigatewayv2_api', 'id', 'apigateway:/apis/'),
    ('aws_codebuild_project', 'arn', ''),
    ('aws_eks_cluster', 'name', 'eks:cluster/'),
    ('aws_glue_job', 'name', 'glue:job/'),
    ('aws_lambda_function', 'function_name', 'lambda:function:'),
    ('aws_cloudwatch_log_group', 'name', 'logs:log-group:'),
    ('aws_dynamodb_table', 'name', 'dynamodb:table/'),
    ('aws_ecr_repository', 'name', 'ecr:repository/'),
    ('aws_msk_cluster', 'arn', ''),
    ('aws_s3_bucket', 'bucket', 's3:'),
    ('aws_sns_topic', 'arn', ''),
    ('aws_sqs_queue', 'url', 'sqs:'),
    ('aws_kms_key', 'id', 'kms:key/'),
    ('aws_secretsmanager_secret', 'arn', ''),
    ('aws_cloudfront_distribution', 'id', null),
    ('aws_iam_access_key', 'id', null),
    ('aws_iam_policy', 'arn', null),
    ('aws_iam_role', 'name', null),
    ('aws_iam_user', 'name', null),
    ('aws_route53_zone', 'zone_id', null)
) as listed (type, field, arn_prefix);

-- The resource types that manage an object of a listed type, with the attribute that names it.
-- is_witness: whether managed objects of this type are used to check that a list is complete. Some
-- lists silently skip objects that the AWS role may not read, so a list that contains no managed
-- object suggests a missing permission.
create or replace view kl_internal.owning_types as
select
    synonym.type, listed.type as listed_type, listed.field, listed.arn_prefix,
    listed.skips_unreadable as is_witness
from kl_internal.listed_types as listed
cross join lateral (
    values (listed.type), (replace(listed.type, 'aws_', 'aws_default_')),
        (replace(listed.type, 'aws_lb', 'aws_alb'))
) as synonym (type)
union
select other.key, listed.type, other.value, listed.arn_prefix, false
from kl_internal.listed_types as listed
cross join lateral jsonb_each_text(listed.other_owners) as other;

-- Return an object's ARN without its partition, region and account, such as sqs:jobs. States and
-- lists are compared in this form. p_prefix is listed_types.arn_prefix. The ID of a queue is a URL
-- whose host has several spellings, so only its last segment is used. Inlined.
create or replace function kl_internal.short_arn(p_prefix text, p_id text)
returns text
language sql immutable parallel safe
as $$
    select case
        when p_id ^@ 'arn:' then regexp_replace(p_id, '^arn:[^:]*:([^:]*:)[^:]*:[^:]*:', '\1')
        when p_prefix = 'sqs:' or p_prefix = '' and p_id ^@ '/hostedzone/'
            then p_prefix || split_part(p_id, '/', -1)
        else p_prefix || p_id
    end;
$$;

-- Return the other regions in which a DynamoDB table or a Secrets Manager secret has a replica of
-- the same name. Inlined.
create or replace function kl_internal.replica_regions(p_attributes jsonb)
returns setof text
language sql immutable parallel safe
as $$
    select coalesce(replica.block ->> 'region_name', replica.block ->> 'region')
    from jsonb_path_query(p_attributes, 'lax $.replica[*] ? (@.type() == "object")')
        as replica (block);
$$;

-- The ignore rules for objects that AWS and controllers create, as regular expressions. tag is
-- matched against KEY=VALUE. Do not add rules here: users write their own for all other objects.
create or replace view kl_internal.built_in_rules as
select rule.*
from (values
    -- Only AWS can set aws: tags. Two prefixes are excluded, because they also appear when a person
    -- launches an instance from a template, or starts an SSM session.
    ('', '', '^aws:(?!ec2launchtemplate:|ssmmessages:)',
        'created by CloudFormation or an AWS service'),
    ('', '', '^kubernetes\.io/(cluster/.*=owned$|created-for/)|^[\w.]+\.k8s\.aws/|^eks:',
        'created by Kubernetes'),
    ('_security_group$', '^default$', null, 'created with its VPC'),
    ('_log_group$', '^/aws[/-]', null, 'created by an AWS service'),
    ('_iam_role$', '^aws-reserved/|^OrganizationAccountAccessRole$', null,
        'created by Organizations')
) as rule (type, name, tag, reason);

-- Whether a resource type belongs to a cloud that is searched for unmanaged objects. Inlined.
create or replace function kl_internal.is_listable_cloud(p_type text)
returns boolean
language sql immutable parallel safe
as $$
    select p_type ^@ 'aws_';
$$;

-- Every S3 bucket has a public access block. Copy this policy for any rule "every X needs a Y".
-- The block of a new bucket usually refers to an ID that is unknown until the apply. Such blocks
-- cannot be matched with their buckets, so the policy compares their numbers in each state.
--
-- Limits:
-- - If a block is missing, all new buckets without a match are reported. A replaced one is new.
-- - A new block for a stored bucket counts too if its bucket is unknown or masked, and can hide a
--   new bucket without one. After the apply, kl check lists that bucket.
-- - A stored bucket with a masked name is not checked.
-- - The policy reads neither a block's settings nor the account's public access block.
with objects as materialized (
    select
        object.state_name, object.address, object.type, object.resource_id is null as is_new,
        -- Two masked names need not be equal, so they become null, as unknown names are.
        nullif(object.properties ->> 'bucket', '(sensitive value)') as bucket_name,
        'bucket' = any (object.unknown_paths)
            or object.properties ->> 'bucket' = '(sensitive value)' as is_unreadable
    from kl.planned_resources as object
    where object.type in ('aws_s3_bucket', 'aws_s3_bucket_public_access_block')
        and object.deposed_key is null
),
blocks as (
    select * from objects where type = 'aws_s3_bucket_public_access_block'
),
-- The buckets that no block names. A bucket's name is unique, so its block may be in any state.
unmatched as (
    select bucket.*
    from objects as bucket
    where bucket.type = 'aws_s3_bucket'
        and not exists (select from blocks as block where block.bucket_name = bucket.bucket_name)
),
states_lacking_blocks as (
    select bucket.state_name
    from unmatched as bucket
    where bucket.is_new
    group by bucket.state_name
    having count(*) > (
        select count(*)
        from blocks as block
        where block.state_name = bucket.state_name and block.is_new and block.is_unreadable
    )
)
select state_name, address, 'the bucket has no public access block' as message
from unmatched
where not is_new and bucket_name is not null
union all
select state_name, address, 'this or another new bucket of the state has no public access block'
from unmatched
where is_new and state_name in (table states_lacking_blocks);

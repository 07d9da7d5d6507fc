-- Which S3 buckets have no encryption of their own configured?
-- Neither in the bucket nor by aws_s3_bucket_server_side_encryption_configuration in any state.
-- masked: the deciding values are masked, so the bucket may be encrypted after all.
select
    b.state_name,
    b.address,
    b.properties ->> 'bucket' as bucket,
    '(sensitive value)' in (
        coalesce(b.properties ->> 'bucket', ''),
        coalesce(b.properties ->> 'server_side_encryption_configuration', '')
    ) or b.state_id in (
        select e.state_id
        from kl.inventory as e
        where e.type = 'aws_s3_bucket_server_side_encryption_configuration'
            and e.properties ->> 'bucket' = '(sensitive value)'
    ) as masked
from kl.inventory as b
where b.type = 'aws_s3_bucket'
    and b.deposed_key is null
    and coalesce(b.properties -> 'server_side_encryption_configuration', '[]')
        in ('[]', '"(sensitive value)"')
    -- A subquery that does not depend on the bucket runs only once.
    and coalesce(b.properties ->> 'bucket', '') not in (
        select e.properties ->> 'bucket'
        from kl.inventory as e
        where e.type = 'aws_s3_bucket_server_side_encryption_configuration'
            and e.properties ->> 'bucket' <> '(sensitive value)'
    )
order by b.state_name, b.address;

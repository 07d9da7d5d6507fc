-- No RDS instance is publicly accessible, unless it has an exception that has not expired.
-- Copy the list and the last condition into any policy that needs exceptions.
with exceptions (state_name, address, expires_on) as (
    values  -- Replace these examples. An exception no longer holds on the day that it expires.
        ('example', 'aws_db_instance.public["demo"]', date '2999-01-01'),  -- has only sample data
        ('example', 'aws_db_instance.public["import"]', date '2020-01-01')  -- for a data transfer
)
select object.state_name, object.address, 'the database is publicly accessible' as message
from kl.planned_resources as object
where object.type in ('aws_db_instance', 'aws_rds_cluster_instance')
    and object.properties @> '{"publicly_accessible": true}'
    and (object.state_name, object.address) not in (
        select state_name, address from exceptions where current_date < expires_on
    );

-- No RDS instance is publicly accessible, unless it has an exception that has not expired.
-- Copy the list and the last condition into any policy that needs exceptions.
--
-- Limits:
-- - An expired exception stops no plan, because its violation is not new. kl check lists it.
-- - An exception names one exact address. Update it when the object moves, and remove it with the
--   object, or it covers the next object at that address.
-- - SQL has no empty list of values. To have no exceptions, keep one that has expired.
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

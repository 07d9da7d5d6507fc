-- If the plan changes nothing of the object but the values of some default tags, those tags, such
-- as {tags.deployed_by}. See functions/plans/last_changes.sql.
alter table kl_internal.run_objects add column retagged text[];

-- destroys: the blocks that the plan over this slice replaces or destroys. Null: none.
alter table kl_internal.slices add column destroys text[];

-- Until now, kl.finish_scoped_apply set slice to null to record the end of a run. From now on, the
-- slice stays. The runs that have already ended keep a null in both slice columns: it is unknown.
alter table kl_internal.apply_runs
    -- kl apply has begun the run, and has not reported its end. Such a run may have any status: an
    -- aborted or expired run can still save, and be recovered. False for a client of the protocol.
    add column awaits_finish boolean not null default false,
    -- The permanent slice in the address of the client's root module. It is '' if kl apply has run
    -- on the whole state. Null: the client has not said, or the run ended before release 0.15.
    add column root_slice text;

-- The old index has only these rows, so no other row is read or rewritten here.
update kl_internal.apply_runs as run
set awaits_finish = true,
    root_slice = case when run.lane = 'full-trunk-fallback' then run.slice end
where run.slice is not null;

create index apply_runs_awaiting_idx on kl_internal.apply_runs (state_id, slice)
    where awaits_finish;
drop index kl_internal.apply_runs_unfinished_idx;

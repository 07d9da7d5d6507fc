-- What a run of kl apply was computed from: {ADDRESS: {"digest", "reads"}}. See
-- functions/plans/record_run_inputs.sql. No view shows it: a short secret could be guessed from its
-- hash.
alter table kl_internal.apply_runs add column inputs jsonb;

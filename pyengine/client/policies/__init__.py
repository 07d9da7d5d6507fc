"""The client's side of a policy check.

A policy is a SQL query on all states as they will be after a plan. Each row that the plan adds to
its result is a violation. A check passes through these files in order:

- plan_json.py parses the output of `terraform show -json`.
- plans.py reduces that plan to the objects that differ from the stored state.
  unknown_values.py and origins.py add what the configuration says about their unknown values.
- checking.py sends the reduced plans to the server, or to the database.
- report.py decides whether the result stops an apply, and words it.
- after_apply.py repeats the check on the stored values, if the first one could not see them all.
"""

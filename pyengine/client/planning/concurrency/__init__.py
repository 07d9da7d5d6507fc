"""Keep the plans and applies of several users from undoing one another.

`locking` decides what an apply locks. `key_reads`, `module_reads` and `removed_reads` narrow its
read locks to single instances. `retags` finds the updates of default tags that are nobody's work.

Ten mechanisms ask whether another run has changed something. A result in capitals is a guard
(guards/verdict.py).

| Mechanism        | Question                     | Evidence                  | Result            |
|------------------|------------------------------|---------------------------|-------------------|
| 1 Overlap        | Did a run change a planned   | Versions, and the ends of | OVERLAP           |
|                  | object during this command?  | runs                      |                   |
| 2 Since a review | Did a run change a reviewed  | Versions after the one in | UNREVIEWED        |
|                  | object after the review?     | the review file           |                   |
| 3 Reverts        | Does this checkout lack the  | The run's commit and      | REVERT, or the    |
|                  | last run of a planned object?| edits, git, other plans   | change is skipped |
| 4 Slice serial   | Did an object that the apply | Versions that wrote the   | The plan is stale |
|                  | locks change after the plan, | plan's slice, and the     |                   |
|                  | or the text of its block?    | texts that runs recorded  |                   |
| 5 New dependents | Has an object begun to use   | Stored dependencies, keys | The plan is stale |
|                  | one that the plan destroys?  | and identifiers           |                   |
| 6 Locked blocks  | Is a running apply writing   | Reservations              | kl waits, or omits|
|                  | what this plan needs?        |                           | an unedited block |
| 7 Withheld       | Did an output or its inputs  | Versions after the plan   | kl computes the   |
|   outputs        | change after the plan?       |                           | output again      |
| 8 Losing outputs | Would that new value lose    | The output before and     | It is not written,|
|                  | the change of a missing run? | after that run            | and the run fails |
| 9 Removed blocks | May a block that only the    | The object's last run,    | REMOVED_BLOCK     |
|                  | state has be a colleague's?  | and the block's history   |                   |
| 10 Changed       | Did an apply write a child   | Stored dependencies and   | The plan is stale |
|    children      | of an object that is updated?| identifiers               |                   |

Their Python, and their files below sql/functions:

1. `changes`; plans/overlapping_changes.sql
2. roots/reviewing/later_changes.py; plans/changes_since_review.sql
3. the packages reverts and skip_reverts; plans/last_runs.sql
4. `locking`; slices/slice_head.sql and plans/stale_causes.sql
5. applying/staleness.py; plans/new_dependents.sql
6. `locking`, changed/locked.py and changed/overtaken.py; plans/is_locked.sql and
   plans/running_applies.sql
7. applying/outputs; slices/withhold_outputs.sql and plans/unwritten_outputs.sql
8. reverts/values.py; plans/mere_reverts.sql
9. changed/objections.py and reverts/deletions.py; slices/unconfigured_resources.sql
10. applying/staleness.py; plans/changed_children.sql

Two applies that rewrite one parent also take turns (applying/turns.py; locks/turns.sql).
"""

"""Leave right root outputs after an apply, or make it fail.

A scoped apply plans a reduced copy of the configuration (a cut), which leaves out some outputs. It
also runs beside other applies, and no lock protects its outputs. So the server withholds those that
may be wrong from the write (sql/functions/plans/unwritten_outputs.sql).

- unplanned.py finds the outputs that a plan leaves out.
- pending.py decides which of those outputs kl may compute, and reports the others.
- scope.py plans only outputs, from the objects in the state.
"""

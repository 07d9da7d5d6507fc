"""Record on the server what a root module consists of, and what it reads.

`inventory` records its modules and providers. `state_reads` records the outputs of other states
that it reads, and takes them from `planned_reads` if there is a plan. `run_inputs` hashes what
the changes of a plan are computed from.
"""

"""Plan a root module, or a scope of it, with the real Terraform or OpenTofu binary.

Start with `entry.plan_request`, which takes a root module and a request. It chooses a *strategy*,
and `planner` runs rounds until that strategy accepts the result. A *round* is one `terraform plan`.
The guards then judge the plan. An *orphan* is a resource that is in the state, but has no block.

Each line imports only those below it, and `make lint` checks that:

    entry.py          the steps of one plan; its caller then runs the guards
    destroyed.py      tells the server what a plan destroys
    moves.py          lets an empty plan settle a move between states
    undoing.py        concludes what a plan would undo of other runs
    planner.py        runs the rounds, and falls back to the real directory
    changed/          the strategy of -changed
    named/            the strategy of -f and -target
    plain.py          the strategy without a scope
    skip_reverts/     leaves the reverts out of a plan
    guards/           decides whether a plan may be applied
    reverts/          finds the changes that would undo a colleague's apply
    caching/          receipts, with which blocks and the entries of a loop are skipped
    concurrency/      what an apply locks, and what other runs have changed meanwhile
    reporting/        the Markdown summary, and the warnings that stop nothing
    values/           masks and prints the values of a plan, for -values
    keys/             finds the instances that an instance reads
    scoping/          what the strategies share, such as dependents and orphans
    records/          tells the server about a root module's providers, modules and reads
    rounds/           runs one round, and checks its result
    preparing/        opens a root module and its state, and refuses unsafe setups
    request.py        the options of the command
    round_options.py  the options of one round
"""

"""Initialize, plan, apply or refresh each root module in a process of its own.

In the main process:

    decisions.py         the way of one root through a run; start here
    opening.py           finds the roots; a root's process enters its directory through it
    progress.py          the stages of a root, and when its turn has come
    planned_outputs.py   which planned outputs of other roots it reads
    skips.py             whether it can still be skipped at its turn
    cases.py             what the guards are given at each step, also in a root's process
    cycles.py            roots that read each other
    scheduler.py         the loop that starts roots until all have ended
    jobs.py              the child processes, with their output, prompts and signals
    recording.py         stores the results of the roots that an apply has not finished

In a root's own process:

    work.py              the task that the process gets, and the steps around its plan or apply
    environment.py       the variables with which `-root` and `kl env` select one root
    initialization.py    runs `init` if necessary
    plugin_cache.py      lets those `init` commands share providers
    provider_links.py    links a verified provider, so that `init` does not hash it again
    root_packages.py     turns those links into copies, where plain Terraform needs that
    packages.py          finds, checks and copies packages, for the three files above
    plan_root.py         plans or previews the root
    upstream.py          the planned outputs for that preview, and the failures that they explain
    upstream_secrets.py  the sensitive outputs that a preview masks
    plan_conclusion.py   lets the guards judge the plan or the preview, and reports it
    plan_values.py       passes its values on to -values, -plan-json and the policies
    apply_root.py        plans it, checks the plan, and applies it
    unexpected_reads.py  detects that the root has started too early
    results.py           turns a plan or a failure into an outcome
"""

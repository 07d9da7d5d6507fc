"""The work beside Terraform: everything that needs a checkout, a binary or a bucket.

A *workflow* is the work of one command, such as a plan. It knows no terminal: its caller creates an
`Invocation` with a `Reporter`, which gets all messages and gives the user's answers. These names
are private, and may change in any release.

Each package imports only those below it:

    refreshing/     refreshes with a root module or of many states, and their webhook
    roots/          -recursive: many root modules, their order, skips and reviews
    applying/       saved plans, applies, their records and recovery
    checking/       kl check, for the plans of any tool
    planning/       the planner, its scopes and its guards
    policies/       runs the stored policies on plans
    conflicts/      relates a plan to the objects of other states
    editing/        kl state edit, as a client of the state engine protocol
    migration/      imports, mirrors and exports, and the switch of a repository
    terraform/      the binary, its flags and plan files, and the provider relay
    actors.py       names the user or the CI job of an apply
    invocation.py   what all steps of one command share
    connections/    calls a server or a database
    configuration/  reads Terraform files into a graph, and cuts it to a scope
    notices.py      marks warnings
    pull_requests.py  reads the pull request of a job
    reporter.py     the interface to the user
    git/            queries the checkout
    text.py         formats names and values

Besides the terms of docs/reference/glossary.md, the code has these:

- A *receipt* is the server's record that Terraform found nothing to do in a block or a root module.
  Messages call it a cached result.
- A *cut* is a temporary copy of a configuration, reduced to a scope and its dependencies.
- The *lane* is how a scoped plan runs: *native*, on a cut and a temporary slice of the state, or as
  a *fallback* in the real directory.
- A dependency is *pinned* if a scoped plan leaves out its pending update.
- The *relay* sits between Terraform and a provider, and serves only the schemas that a plan needs.
- A *finding* is drift. A guard has an *objection*, and an import has *remarks*.
"""

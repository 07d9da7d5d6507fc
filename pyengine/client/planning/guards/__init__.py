"""The guards, which decide whether a plan may be saved or applied.

Start with `verdict`, which has the table of guards and defines their terms. `judging` selects the
guards for a plan, and runs their checks. These modules collect the evidence for them:

- `accounts`: the credentials are for the wrong account or region. `rebuilt` has the exception.
- `links`: the plan harms other states.
- `policies`: the plan violates a stored policy.

The package `concurrency` has the evidence that a plan could undo another run. The strategies
`named` and `changed` have their own objections, which concern their scopes.
"""

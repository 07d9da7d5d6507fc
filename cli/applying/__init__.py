"""Save a scoped plan, apply it, and recover from an apply that did not finish."""

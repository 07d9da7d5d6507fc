"""Ask a root module's configuration what a refresh needs to know, by planning a part of it.

`provider_blocks` evaluates the provider blocks. `drifted_blocks` shows what an apply would do about
drift, with `stored_keys` where a variable is missing. Both can run in a `mirrored_module`.
`ephemeral_providers` lets Terraform read the objects of a provider that kl cannot configure.

configuration/cutting/providers.py rewrites a provider block for that plan.
"""

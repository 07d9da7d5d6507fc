"""The provider relay, which removes most of the fixed cost of a large provider from a plan.

Terraform attaches to kl's socket (`session`) instead of starting the plugin. It gets a cached
schema without the types that nothing uses (`schemas`), and every other response from the real
plugin (`router`). Terraform does not verify an attached provider, so `plugins` does.
For an apply, all this runs in another process (`host`).
"""

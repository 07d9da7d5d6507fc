"""Whether the current test may skip work that is the same in hundreds of tests.

CONTRIBUTING.md lists the shortcuts. The forking of kl and kld has a switch of its own in
forking.py, because the benchmarks of counts take that shortcut alone.
"""

# tests/conftest.py sets this for each test. Programs that only borrow the helpers take none.
are_allowed = False


def skip_provider_tls(variables):
    """Let Terraform start providers without TLS, which costs two new keys at each start."""
    if are_allowed:
        variables["TF_DISABLE_PLUGIN_TLS"] = "1"

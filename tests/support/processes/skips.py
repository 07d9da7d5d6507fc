"""The skips that CI accepts, and a summary of all skips for other runs."""

import re

# Any other skip in CI means that a tool failed to install.
ALLOWED = {
    "plpgsql_check is not installed": "Debian 12 has it only for PostgreSQL 15, where it runs",
    r"OpenTofu 1\.11\.\d+ does not have": ".ci/test-newest-tofu runs these on OpenTofu 1.12",
    "only Terraform has actions": "the test runs on Terraform",
    "buildah is not installed": "building the image needs an image registry, or many minutes",
    "the hash is that of": "the published hash is of HashiCorp's build, not conda-forge's",
    "cannot create a mount namespace": "a container usually lacks that privilege",
}
# What a test lacks, by a pattern of its reason. The first match counts.
_NEEDS = {
    r"KL_TEST_PROVIDER_MIRROR|AWS provider|aws 4": "providers",
    r"KL_TEST_OLD_BINARIES": "old Terraform releases",
    r"tofu": "tofu",
    r"mount namespace": "root",
    r"npm install": "an OpenID Connect provider",
    r"(\S+) is not (?:installed|on PATH)": r"\1",
    r"": "other tools",
}


def is_allowed(reason):
    return any(re.search(pattern, reason) for pattern in ALLOWED)


def summary(reasons):
    """Return one line that says what the skipped tests need, and how to run them."""
    needs = ", ".join(sorted({_need(reason) for reason in reasons}))
    return (
        f"Skipped {len(reasons)} for lack of {needs}. To run them, install these as in"
        " CONTRIBUTING.md, most with .ci/get-tools. PYTEST_ARGS=-rs lists the tests."
    )


def _need(reason):
    for pattern, need in _NEEDS.items():
        if match := re.search(pattern, reason):
            return match.expand(need)
    raise AssertionError("the last pattern matches every reason")

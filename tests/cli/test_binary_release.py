"""`terraform version` runs once for all root modules that select the same release."""

from pyengine.client.terraform.binary import TerraformBinary


def test_roots_share_a_release_unless_a_version_file_differs(tmp_path):
    shim, log = tmp_path / "terraform", tmp_path / "log"
    shim.write_text(
        f'#!/bin/sh\necho run >>{log}\necho "Terraform v$(cat .terraform-version || echo 1.9.0)"\n'
    )
    shim.chmod(0o755)
    roots = [tmp_path / name for name in ("a", "b", "pinned")]
    for root in roots:
        root.mkdir()
    (roots[2] / ".terraform-version").write_text("1.5.7")
    releases = [TerraformBinary(str(shim), root, root).release for root in roots]
    assert releases == ["Terraform v1.9.0", "Terraform v1.9.0", "Terraform v1.5.7"]
    assert log.read_text() == "run\n" * 2

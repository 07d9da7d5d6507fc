"""The export of a base downloads nothing that the checkout has left out."""

import pytest

from pyengine.client.git.export import export
from tests.support.teams.branches import shell


def test_a_sparse_checkout_exports_only_its_part(tmp_path):
    shell(
        tmp_path,
        """
        git init -q hub; cd hub; git config uploadpack.allowFilter true
        mkdir app infra; echo 1 >app/code; echo 2 >infra/kept; echo 3 >infra/deleted; commit base
        rm infra/deleted; commit next
        git clone -q --filter=blob:none --sparse "file://$PWD" ../clone
        git -C ../clone sparse-checkout set --sparse-index infra
        """,
    )
    clone, copy = tmp_path / "clone", tmp_path / "copy"
    assert export(clone, "HEAD^", copy)
    assert {path.name for path in copy.rglob("*")} == {"infra", "kept", "deleted"}
    assert shell(clone, "git rev-list --objects --missing=print HEAD").count("?") == 1
    assert shell(clone, "git status --porcelain") == ""


@pytest.mark.variant
def test_the_lfs_filter_runs_only_for_files_that_the_checkout_has_downloaded(tmp_path):
    shell(
        tmp_path,
        """
        git init -q clone; cd clone; echo '*.zip filter=lfs' >.gitattributes
        echo version https://git-lfs.github.com/spec/v1 | tee skipped.zip >pulled.zip; commit base
        git config filter.lfs.smudge 'echo downloaded'; git config filter.lfs.required true
        echo downloaded >pulled.zip
        """,
    )
    assert export(tmp_path / "clone", "HEAD", tmp_path / "copy")
    assert (tmp_path / "copy/pulled.zip").read_text() == "downloaded\n"
    assert (tmp_path / "copy/skipped.zip").read_text().startswith("version")

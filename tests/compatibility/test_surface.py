"""What a release offered, every later release offers."""

from tests.support import surface


def test_no_public_name_is_removed_or_changes_its_type(newest_cluster):
    assert sorted(surface.recorded() - surface.current(newest_cluster.shared_database)) == []

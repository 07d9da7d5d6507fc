"""What the manual shows, later releases offer. test_releases.py checks JSON fields."""

from tests.support.project import releases, surface


def test_no_public_name_is_removed_or_changes_its_type(newest_cluster):
    lost = surface.recorded() - surface.current(newest_cluster.shared_database)
    assert sorted(lost) == []


def test_no_released_migration_is_edited():
    released = {line for line in surface.recorded() if line.startswith("migration ")}
    assert len(released) >= 6
    assert released <= surface.migrations(), "restore the file, and add a new migration"


def test_only_what_the_manual_shows_is_recorded(newest_cluster):
    lines = surface.current(newest_cluster.shared_database)
    assert "function kl.state_history is granted to analysts" in lines
    assert "route POST /v1/state-engine/resource-move/apply" in lines
    assert "command kld token create --permission VALUE" in lines
    assert "setting KL_DATABASE_URL" in lines
    assert not [line for line in lines if "begin_scoped_apply" in line or "plan-values" in line]


def test_only_removed_or_retyped_json_fields_count_as_lost():
    old = {"rows": [{"a": 1, "b": "x", "c": None}]}
    assert releases.lost_fields(old, {"rows": [{"a": 2, "b": "y", "c": 1, "d": 1}]}) == []
    assert releases.lost_fields(old, {"rows": [{"a": "1", "b": "x"}]}) == [
        ".rows[].a: number",
        ".rows[].c",
    ]

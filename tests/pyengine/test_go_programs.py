"""Terraform and its providers are quiet and collect less often, unless that could do harm."""

import pytest

from pyengine.provider import go_programs
from pyengine.provider.go_programs import collection_settings, with_defaults

GIB = 1 << 30
HIDDEN_PARENT = f"cache 0\nhierarchical_memory_limit {GIB}\ntotal_cache 0"


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """Return a function that sets the machine's memory, and the files of its control groups."""

    def describe(size, own_groups="", **files):
        monkeypatch.setattr(go_programs, "sysconf", {"SC_PHYS_PAGES": size, "SC_PAGE_SIZE": 1}.get)
        (tmp_path / "own").write_text(own_groups)
        for name, limit in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(f"{limit}\n")

    monkeypatch.setattr(go_programs, "_CGROUPS", tmp_path)
    monkeypatch.setattr(go_programs, "_OWN_CGROUPS", tmp_path / "own")
    collection_settings.cache_clear()
    yield describe
    collection_settings.cache_clear()


@pytest.mark.parametrize(
    ("size", "groups", "files", "gogc"),
    [
        (16 * GIB, "", {}, "300"),
        (4 * GIB, "", {}, None),
        (16 * GIB, "0::/jobs/1", {"jobs/1/memory.max": "max"}, "300"),
        (16 * GIB, "0::/", {"memory.max": 8 * GIB}, None),
        (16 * GIB, "0::/jobs/1", {"jobs/1/memory.max": "max", "jobs/memory.max": GIB}, None),
        (16 * GIB, "4:memory:/docker/1", {"memory/memory.limit_in_bytes": GIB}, None),
        (16 * GIB, "4:memory:/", {"memory/memory.limit_in_bytes": 1 << 62}, "300"),
        (16 * GIB, "0::/", {"memory.max": "max", "memory.high": 8 * GIB}, None),
        (16 * GIB, "4:memory:/task/1", {"memory/memory.stat": HIDDEN_PARENT}, None),
        (16 * GIB, "unreadable", {}, None),
    ],
)
def test_collections_are_rarer_only_with_memory_to_spare(machine, size, groups, files, gogc):
    machine(size, groups, **files)
    assert with_defaults({}).get("GOGC") == gogc


@pytest.mark.parametrize(("limit", "usable"), [("max", 10 * GIB), (5 * GIB, 5 * GIB)])
def test_a_program_leaves_room_for_kl(machine, limit, usable):
    machine(10 * GIB, "0::/jobs/1", **{"jobs/memory.max": limit})
    assert with_defaults({})["GOMEMLIMIT"] == str(usable * 3 // 5)


def test_the_users_settings_stay(machine):
    machine(16 * GIB)
    assert with_defaults({"GOGC": "50"})["GOGC"] == "50"
    assert with_defaults({"GOMEMLIMIT": "off"})["GOMEMLIMIT"] == "off"
    assert "GOGC" not in with_defaults({"GOMEMLIMIT": "1GiB"})
    assert "TF_LOG_SDK" not in with_defaults({"TF_LOG_PROVIDER": "debug"})


def test_unread_logs_are_off():
    found = with_defaults({"TF_LOG": "off", "TF_LOG_PATH": "log"}, ["google-beta"])
    assert found["TF_LOG_SDK_PROTO"] == found["TF_LOG_PROVIDER_GOOGLE_BETA"] == "off"

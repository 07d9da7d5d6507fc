"""Short commands against the baseline. Most of their time is imports."""

import compileall
import resource
import statistics
import sys
from dataclasses import replace

import pytest

from tests.bench.table import Table
from tests.support.releases import LATEST, ROOT, Checkout
from tests.support.scoped_plans import CHAIN, applied, kl
from tests.support.terraform import Folders, programs

pytestmark = pytest.mark.bench

ROUNDS = 21
LIMIT = 1.05


def test_startup(server, tmp_path):
    (tmp_path / "release").mkdir()
    release = Checkout(LATEST, tmp_path / "release")
    for directory in (tmp_path / "release", ROOT / "cli", ROOT / "pyengine"):
        compileall.compile_dir(directory, quiet=1)
    current = (sys.executable, "-c", "from cli.main import main; main()")
    terraform = Folders(tmp_path, programs()["terraform"])(server.backend("startup"))
    applied(terraform, CHAIN)

    def cpu_seconds(program, line):
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        done = replace(kl(terraform), program=program).attempt(*line.split())
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        assert done.exit_code == 0, done.err
        return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime

    table = Table()
    for line in ("--help", "list", "plan -target=terraform_data.other"):
        pairs = [(cpu_seconds(current, line), cpu_seconds(release.kl, line)) for _ in range(ROUNDS)]
        ratio = statistics.median(now / earlier for now, earlier in pairs)
        table.note(f"kl {line}, CPU ms", statistics.median(now for now, _ in pairs) * 1000)
        table.ratio(f"kl {line}, against the baseline", ratio, LIMIT)
    table.show()

"""The modules that short commands import, which takes most of their time."""

import re
import sys

import pytest

from tests.bench.results import MODULES
from tests.support.modules.scoped_plans import CHAIN, applied, run
from tests.support.modules.terraform import Folders, programs

pytestmark = pytest.mark.bench


def test_startup(server, results, tmp_path):
    """The standard library does not count, because it differs between Python versions."""
    terraform = Folders(tmp_path, programs()["terraform"])(server.backend())
    applied(terraform, CHAIN)
    terraform.variables["PYTHONVERBOSE"] = "1"
    for line in ("--help", "list", "plan -target=terraform_data.other"):
        imported = set(re.findall(r"(?m)^import '([\w.]+)'", run(terraform, line).err))
        counted = [name for name in imported if name.split(".")[0] not in sys.stdlib_module_names]
        results.add(f"kl {line}", MODULES, size=1, value=len(counted))

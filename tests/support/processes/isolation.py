"""Keep the tests away from the user's database, settings and credentials.

Importing this module replaces the environment of the test process, and so of every process that a
test starts. It must be the first import of tests/conftest.py, because other helpers read the
environment when they are imported.
"""

import atexit
import os
import shutil
import tempfile
from pathlib import Path

# These describe the machine or select the tests. Any other variable may be a setting or a
# credential of Kilolock, Terraform, PostgreSQL, git or a cloud.
_KEPT_NAMES = ("PATH", "SHELL", "TERM", "TMPDIR", "TZ", "USER", "LOGNAME", "GOGC", "LOCALE_ARCHIVE")
_KEPT_PREFIXES = (
    *("KL_TEST_", "KL_BENCH_", "KL_CHAOS_", "PYTEST_", "PYTHON", "LANG", "LC_"),
    *("LD_", "DYLD_"),
    # The tests of a release download packages, perhaps through a proxy.
    *("PIP_", "UV_", "SSL_CERT_", "REQUESTS_CA_", "HTTPS_PROXY", "https_proxy"),
    *("NO_PROXY", "no_proxy"),
)


def _isolate():
    # The path is short enough for a socket, and PostgreSQL's system user may enter it.
    home = Path(tempfile.mkdtemp(prefix="kl-home-", dir="/tmp"))
    home.chmod(0o755)
    atexit.register(shutil.rmtree, home, ignore_errors=True)

    for name in list(os.environ):
        if name not in _KEPT_NAMES and not name.startswith(_KEPT_PREFIXES):
            del os.environ[name]
    os.environ.update(
        HOME=str(home),
        _KILOLOCK_SYSTEM_DATA=str(home),  # root's default data directory does not follow HOME
        AWS_EC2_METADATA_DISABLED="true",
        CHECKPOINT_DISABLE="1",
    )


_isolate()

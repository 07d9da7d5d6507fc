"""Download the binaries that the tests need and this machine lacks. `make setup` runs this.

With --newest, an older installed PostgreSQL is not enough.
"""

import shutil
import sys
from pathlib import Path

from pyengine.embedded import conda_forge, programs
from pyengine.errors import KilolockError

TERRAFORM = Path(__file__).parents[3] / ".venv" / "terraform"
LICENCE = (
    "The tests need Terraform, which comes under the Business Source License 1.1 (BUSL-1.1)."
    " That is not an open-source licence. To avoid the download, put terraform on PATH."
)


def get_postgresql(version):
    path = programs.get_server(version)[1]
    if path not in programs.installed().values():
        # Many tests change HOME. With the link, they find this download and need no other.
        link = Path(sys.prefix, "bin", "postgres")
        link.unlink(missing_ok=True)
        link.symlink_to(path)


def get_terraform():
    if not TERRAFORM.exists():
        print(LICENCE, file=sys.stderr)
    conda_forge.install("terraform", "1.15", TERRAFORM)


if __name__ == "__main__":
    try:
        get_postgresql(programs.SUPPORTED[-1] if "--newest" in sys.argv else None)
        if not shutil.which("terraform"):
            get_terraform()
    except KilolockError as exc:
        sys.exit(exc.message)
    except conda_forge.DownloadError as exc:
        sys.exit(f"The tests need terraform on PATH, and it cannot be downloaded: {exc}")

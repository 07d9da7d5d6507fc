"""Find PostgreSQL's binaries, wherever the usual packages install them, or download them."""

import os
import re
import shutil
import subprocess
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, Final

from psycopg import pq
from psycopg.conninfo import make_conninfo

from pyengine.errors import KilolockError
from pyengine.facts.postgresql import SUPPORTED

# Debian, PostgreSQL's own packages for Red Hat, SUSE, and Homebrew. Others use PATH.
_BIN_PATTERNS: Final = (
    "usr/lib/postgresql*/bin",
    "usr/lib/postgresql/*/bin",
    "usr/pgsql-*/bin",
    "opt/homebrew/opt/postgresql@*/bin",
    "usr/local/opt/postgresql@*/bin",
    "home/linuxbrew/.linuxbrew/opt/postgresql@*/bin",
)
_DOWNLOADS: Final = "kilolock-postgresql"
_VERSION: Final = re.compile(r"\(PostgreSQL\) (\d+)")


@cache
def installed(program: str = "postgres") -> dict[int, Path]:
    """Return the path of a binary for each installed major version, newest first."""
    search = [Path(sys.prefix, "bin"), *map(Path, os.get_exec_path())]  # the first: conda
    # The server may be a symlink into the directory that has all binaries.
    names = (program, "postgres")
    paths = [(each / name).resolve().with_name(program) for each in search for name in names]
    paths += [path for each in _BIN_PATTERNS for path in Path("/").glob(f"{each}/{program}")]
    found: dict[int, Path] = {}
    for path in dict.fromkeys(paths):
        if os.access(path, os.X_OK):
            done = subprocess.run([path, "--version"], check=False, capture_output=True, text=True)
            if version := _VERSION.search(done.stdout):
                found.setdefault(int(version[1]), path)
    return dict(sorted(found.items(), reverse=True))


def find_server(version: int | None = None, *, data_dir: Path | None = None) -> tuple[int, Path]:
    """Return version and path of `postgres`: this version, or the newest one that we support.

    An installed one comes before an earlier download. `data_dir` is the embedded database's
    directory, which may have a download. Its default is KL_DATA_DIR.
    """
    for found in (installed(), _downloaded("postgres", data_dir)):
        # The sort is stable: the newest tested version, or else the newest one.
        for each in sorted(found, key=lambda each: each not in SUPPORTED):
            if each == version or (version is None and each >= SUPPORTED[0]):
                return each, found[each]
    raise _not_installed(version)


def get_server(version: int | None = None, *, data_dir: Path | None = None) -> tuple[int, Path]:
    """Like `find_server`, but download a missing PostgreSQL from conda-forge for this user."""
    try:
        return find_server(version, data_dir=data_dir)
    except KilolockError:
        if version is not None and version < SUPPORTED[0]:
            raise
    major = version or SUPPORTED[-1]
    prefix = _download(major, version, data_dir)
    if major not in _downloaded("postgres", data_dir):
        raise _not_installed(version, f" {prefix} is incomplete; remove it to download it again.")
    return find_server(version, data_dir=data_dir)


def find_client(program: str, *, data_dir: Path | None = None) -> Path:
    """Return the path of a client such as `psql`. The newest one works with all servers."""
    if found := _downloaded(program, data_dir) | installed(program):
        return found[max(found)]
    raise KilolockError(
        "invalid_configuration",
        f"{program} was not found; install the PostgreSQL client binaries",
    )


def client(
    program: str, conninfo: str, *words: str, data_dir: Path | None = None
) -> dict[str, Any]:
    """Return the arguments with which `subprocess` runs a PostgreSQL client.

    The connection is in the environment, so that `ps` does not show a password.
    """
    environment = dict(os.environ)
    rest: dict[str, str] = {}
    for option in pq.Conninfo.parse(conninfo.encode()):
        if option.val is not None:
            name, value = option.keyword.decode(), option.val.decode()
            if option.envvar:
                environment[option.envvar.decode()] = value
            elif option.dispchar == b"*":
                raise KilolockError(
                    "invalid_configuration",
                    f"cannot pass {name} to {program} without showing it in the process list; move"
                    f" {name} to ~/.pg_service.conf, and use ?service=NAME in the URL",
                )
            else:
                rest[name] = value
    if program != "psql":  # a dump must hold every character; psql follows the terminal
        environment["PGCLIENTENCODING"] = "UTF8"
    more = ["-d", make_conninfo("", **rest)] if rest else []
    binary = find_client(program, data_dir=data_dir)
    return {"args": [str(binary), *more, *words], "env": environment}


def missing() -> str | None:
    """Return how to install PostgreSQL, or None if it is installed."""
    try:
        find_server()
    except KilolockError as exc:
        return exc.message
    return None


def _download(major: int, wanted: int | None, data_dir: Path | None) -> Path:
    """Install a major version in the first download directory that is writable. Return its path."""
    from pyengine.embedded import conda_forge

    problems = []
    for directory in _download_directories(data_dir):
        try:
            conda_forge.install("postgresql", str(major), directory / str(major))
        except conda_forge.NotWritableError as exc:
            problems.append(str(exc))
        except conda_forge.DownloadError as exc:
            raise _not_installed(wanted, f" Cannot download it: {exc}.") from exc
        else:
            return directory / str(major)
    problems.append("set KL_DATA_DIR to a writable directory whose path no other user owns")
    raise _not_installed(wanted, f" Cannot download it: {'; '.join(problems)}.")


def _download_directories(data_dir: Path | None) -> list[Path]:
    """Return the directories that have one download for each major version.

    The first is beside the default data directory. The second, for a read-only home, is inside the
    chosen one. It counts only if no other user owns a part of its path, because that user could
    give us a binary to run.
    """
    from pyengine.settings import default_data_dir

    directories = [default_data_dir().with_name(_DOWNLOADS)]
    if chosen := data_dir or os.environ.get("KL_DATA_DIR"):
        inside = Path(chosen).expanduser().resolve() / _DOWNLOADS
        if not any(map(_has_other_owner, (inside, *inside.parents))):
            directories.append(inside)
    return directories


def _has_other_owner(path: Path) -> bool:
    try:
        return path.lstat().st_uid not in (0, os.geteuid())
    except OSError as exc:
        return not isinstance(exc, FileNotFoundError)


def _downloaded(program: str, data_dir: Path | None) -> dict[int, Path]:
    """Return the path of a binary for each downloaded major version, newest first."""
    found: dict[int, Path] = {}
    for directory in _download_directories(data_dir):
        with suppress(OSError):  # HOME may be another user's
            for path in directory.glob(f"[1-9][0-9]/bin/{program}"):
                found.setdefault(int(path.parents[1].name), path)
    return dict(sorted(found.items(), reverse=True))


def _not_installed(version: int | None, about_download: str = "") -> KilolockError:
    text = f"{SUPPORTED[0]} or later" if version is None else str(version)
    return KilolockError(
        "embedded_failed",
        f"PostgreSQL {text} is not installed, and the embedded database needs it.{about_download}"
        f" Set KL_DATABASE_URL to use an existing server, or {_how_to_install(version)}",
    )


def _how_to_install(version: int | None) -> str:
    """Return the command for this system. The package without a version may be too old."""
    number = version or SUPPORTED[-1]
    if Path(sys.prefix, "conda-meta").exists():
        return f"run: conda install -c conda-forge postgresql={number}"
    if shutil.which("brew"):
        return f"run: brew install postgresql@{number}"
    if shutil.which("apt-get") and not version and not installed():
        return "run: sudo apt-get install postgresql"
    if shutil.which("apt-get"):
        script = "/usr/share/postgresql-common/pgdg/apt.postgresql.org.sh"
        return f"run: sudo apt-get install postgresql-common && sudo {script} -i -v {number}"
    if shutil.which("dnf") and not version and not installed():
        return "run: sudo dnf install postgresql-server"
    return f"install PostgreSQL {number} and add its bin directory to PATH"

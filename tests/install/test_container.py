"""The container image builds, and has everything that a server needs."""

import os
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import httpx
import pytest
from psycopg.conninfo import conninfo_to_dict

from tests.support.servers.clusters import running_cluster

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("buildah"), reason="buildah is not installed"),
]

_BASE = "docker.io/library/debian:13-slim"
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Images:
    """Images and containers in a folder of their own."""

    def __init__(self, folder: Path) -> None:
        """Use this folder. Nothing else on the machine changes."""
        self._command = ["buildah", f"--root={folder}/root", f"--runroot={folder}/run"]
        self._env = os.environ | {"BUILDAH_ISOLATION": "chroot"}

    def __call__(self, *words: str | Path) -> str:
        """Run buildah, and return what it prints."""
        done = self._run(*words)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    def has(self, image: str) -> bool:
        """Tell whether an image can be had from its registry."""
        return self._run("pull", image).returncode == 0

    def start(self, *words: str | Path) -> subprocess.Popen[str]:
        """Run a command in a container."""
        command = [*self._command, "run", *words]
        return subprocess.Popen(command, env=self._env, stdout=subprocess.PIPE, text=True)

    def _run(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        command = [*self._command, *words]
        return subprocess.run(command, check=False, env=self._env, capture_output=True, text=True)


@pytest.fixture
def images() -> Iterator[Images]:
    """Images with the one that ours begins with."""
    with TemporaryDirectory(prefix="kl-") as folder:
        images = Images(Path(folder))
        if not images.has(_BASE):
            _make_base(images, Path(folder, "debian"))
        yield images
        images("rm", "--all")


def _make_base(images: Images, folder: Path) -> None:
    """Make Debian's image from its packages, on a machine that reaches no registry of images."""
    debootstrap = shutil.which("debootstrap")
    if debootstrap is None or os.geteuid():
        pytest.skip("neither a registry of images nor debootstrap is there")
    command = [debootstrap, "--variant=minbase", "trixie", folder]
    subprocess.run(command, check=True, capture_output=True)
    container = images("from", "scratch")
    images("add", container, folder, "/")
    # Packages of Python may come through a proxy with a certificate that only this machine knows.
    trusted = ssl.get_default_verify_paths().cafile
    assert trusted
    images("copy", container, trusted, "/etc/trusted.pem")
    images("config", f"--env=PATH={_PATH}", "--env=PIP_CERT=/etc/trusted.pem", container)
    images("commit", "--rm", container, _BASE)


def test_a_container_serves(images: Images) -> None:
    images("build", "--file=deploy/container/Containerfile", "--tag=kilolock", ".")
    container = images("from", "kilolock")
    with running_cluster() as cluster, cluster.clone() as database:
        socket = Path(str(conninfo_to_dict(database.conninfo())["host"]))
        socket.chmod(0o755)
        url = f"postgresql://kl_server@/{database.name}?host=/run/postgresql"
        options = [f"--volume={socket}:/run/postgresql", f"--env=KL_DATABASE_URL={url}"]
        listen = "--listen=127.0.0.1:0"
        with images.start(*options, container, "--", "kld", "serve", listen) as server:
            assert server.stdout is not None
            line = server.stdout.readline()
            try:
                assert httpx.get(f"{line.split()[-1]}/healthz").status_code == 200, line
            finally:
                server.terminate()
        assert "17" in images("run", container, "--", "pg_dump", "--version")

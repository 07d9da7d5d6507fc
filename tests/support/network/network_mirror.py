"""A provider mirror on this machine that counts its downloads."""

import hashlib
import io
import json
import ssl
import threading
import zipfile
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.support.clouds.cloud import find_mirror
from tests.support.network.certificates import self_signed


@contextmanager
def network_mirror(terraform, name):
    """Let `init` download one provider. Yield a lock file without `h1:`, and the downloads."""
    mirror = find_mirror(f"hashicorp/{name}")
    if mirror is None:
        pytest.skip(f"KL_TEST_PROVIDER_MIRROR does not have all of {(name,)}")
    program = max(mirror.glob(f"*/hashicorp/{name}/*/*/terraform-provider-*"))
    version, target = program.parts[-3:-1]
    packed, downloads = io.BytesIO(), []
    with zipfile.ZipFile(packed, "w") as archive:
        archive.write(program, program.name)
    files = {
        "index.json": json.dumps({"versions": {version: {}}}).encode(),
        f"{version}.json": json.dumps({"archives": {target: {"url": "package.zip"}}}).encode(),
        "package.zip": packed.getvalue(),
    }

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            file = self.path.rpartition("/")[2]
            downloads.extend([file] * file.endswith(".zip"))
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(files[file])))
            self.end_headers()
            self.wfile.write(files[file])

    certificate, key = self_signed(terraform.folder).values()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    host = "opentofu.org" if "tofu" in terraform.program[0] else "terraform.io"
    lock_file = (
        f'provider "registry.{host}/hashicorp/{name}" {{\n  version = "{version}"\n'
        f'  hashes = [\n    "zh:{hashlib.sha256(files["package.zip"]).hexdigest()}",\n  ]\n}}'
    )
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        url = f"https://127.0.0.1:{server.server_port}/"
        terraform.write(
            f'provider_installation {{\nnetwork_mirror {{ url = "{url}" }}\n}}\n', "cli.tfrc"
        )
        terraform.variables["SSL_CERT_FILE"] = certificate
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield lock_file, downloads
        finally:
            server.shutdown()

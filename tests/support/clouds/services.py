"""Stand-ins for the state APIs of HCP Terraform and GitLab, on loopback.

They follow the services' documentation, and have enough of each API for Terraform to write to them.
Neither was compared with its real service.
"""

import base64
import json
import os
import re
import ssl
import subprocess
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from datetime import date, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from threading import Lock, Thread
from urllib.parse import parse_qsl, unquote, urlsplit
from uuid import uuid4

from tests.support.network.certificates import self_signed
from tests.support.servers.daemons import require
from tests.support.states.documents import encoded

TOKEN = "service-token"
BASE = "/other/v2/"  # only discovery leads here
NOT_FOUND = (404, {"errors": [{"status": "404", "title": "not found"}]})


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    query: dict
    body: bytes
    token: str


class StandIn:
    """A server that logs its requests. `script` has responses that replace the next ones."""

    def __init__(self):
        self.host = ""
        self.requests = []
        self.script = []
        self.page_size = 100
        self._days = count()
        self._mutex = Lock()

    def handle(self, request):
        with self._mutex:
            self.requests.append(request)
            scripted = self.script.pop(0) if self.script else None
            return scripted or self.respond(request)

    def respond(self, request):
        raise NotImplementedError

    def next_date(self):
        """Each write is a day after the last one."""
        return f"{date(2024, 3, 1) + timedelta(days=next(self._days))}T12:00:00.000Z"


class Blobs(StandIn):
    """The host of the signed URLs."""

    def __init__(self):
        super().__init__()
        self.versions = {}

    def respond(self, request):
        version = self.versions.get(request.path.split("/")[-1])
        if version is None:
            return 403, b""
        if request.method == "PUT" and "json" not in request.query:
            version.content, version.status = request.body, "finalized"
        return 200, version.content


@dataclass
class Version:
    serial: int
    content: bytes
    created_at: str
    status: str = "finalized"
    intermediate: bool = False
    attributes: dict = field(default_factory=dict)
    id: str = field(default_factory=lambda: f"sv-{uuid4().hex}")
    signature: str = field(default_factory=lambda: f"signed{uuid4().hex}")


@dataclass
class Workspace:
    name: str
    # The value of a tag that is only a name is "".
    tags: dict = field(default_factory=dict)
    project: str = "Default Project"
    execution_mode: str = "local"
    may_read: bool = True
    # The type of the holder, and the reason.
    lock: tuple | None = None
    versions: list = field(default_factory=list)
    id: str = field(default_factory=lambda: f"ws-{uuid4().hex}")

    @property
    def current(self):
        usable = [v for v in self.versions if v.status == "finalized" and not v.intermediate]
        return usable[-1] if usable else None


class Hcp(StandIn):
    """The organization acme."""

    def __init__(self):
        super().__init__()
        self.blobs = Blobs()
        self.workspaces = {}
        self.lock_reasons = []
        self.is_owner = False
        # "redirect", "signed" or "relative".
        self.download = "redirect"
        # Some compatible servers lack these.
        self.has_history = self.has_relationship = True

    @property
    def location(self):
        return f"tfe://{self.host}/acme"

    def add(self, name, *documents, **fields):
        """Create a workspace with a version for each document."""
        workspace = self.workspaces[name] = Workspace(name, **fields)
        for document in documents:
            self.save(name, document)
        return workspace

    def save(self, name, document, **fields):
        version = Version(document["serial"], encoded(document), self.next_date(), **fields)
        return self._store(self.workspaces[name], version)

    def block(self, selection, kind="cloud"):
        start = "cloud" if kind == "cloud" else 'backend "remote"'
        body = f'hostname = "{self.host}"\norganization = "acme"\nworkspaces {{\n{selection}\n}}'
        return f"terraform {{\n{start} {{\n{body}\n}}\n}}\n"

    def reader_config(self, **selection):
        return {"hostname": self.host, "organization": "acme", "workspaces": selection}

    def reader(self, name):
        config = json.dumps(self.reader_config(name=name))
        body = f'backend = "remote"\nconfig = {config}'
        return f'data "terraform_remote_state" "{name}" {{\n{body}\n}}\n'

    def respond(self, request):
        if request.path == "/.well-known/terraform.json":
            services = dict.fromkeys(("tfe.v2", "tfe.v2.1", "state.v2"), BASE)
            return 200, services, {"Content-Type": "application/json"}
        if request.token != TOKEN:
            return 401, {"errors": [{"status": "401", "title": "unauthorized"}]}
        steps = request.path.removeprefix(BASE).strip("/").split("/")
        response = None
        match steps:
            case ["ping"]:
                response = 204, b""
            case ["organizations", "acme", *rest]:
                response = self._in_organization(request, rest)
            case ["workspaces", key, *rest]:
                found = [each for each in self.workspaces.values() if each.id == key]
                response = found and self._in_workspace(request, found[0], rest)
            case ["state-versions"] if self.has_history:
                workspace = self.workspaces.get(request.query["filter[workspace][name]"])
                if workspace and workspace.may_read:  # the order is not documented
                    versions = sorted(workspace.versions, key=lambda version: version.id)
                    response = self._page(request, list(map(self._version, versions)))
            case ["state-versions", key]:
                found = [each for each in self.blobs.versions.values() if each.id == key]
                response = 200, {"data": self._version(found[0])}
            case ["download", signature]:
                response = 302, b"", {"Location": f"https://{self.blobs.host}/{signature}"}
        return response or NOT_FOUND

    def _in_organization(self, request, steps):
        match request.method, *steps:
            case ["GET"]:
                attributes = {"name": "acme", "permissions": {"can-destroy": self.is_owner}}
                return 200, {"data": _resource("organizations", "acme", attributes)}
            case ["GET", "entitlement-set"]:
                return 200, {"data": _resource("entitlement-sets", "acme", {"operations": False})}
            case ["GET", "projects"]:
                names = sorted({workspace.project for workspace in self.workspaces.values()})
                rows = [_resource("projects", f"prj-{name}", {"name": name}) for name in names]
                return self._page(request, rows)
            case ["GET", "workspaces"]:
                found = [each for each in self.workspaces.values() if _fits(each, request.query)]
                return self._page(request, list(map(self._workspace, found)))
            case ["GET", "workspaces", name] if name in self.workspaces:
                return 200, {"data": self._workspace(self.workspaces[name])}
            case ["POST", "workspaces"]:
                name = json.loads(request.body)["data"]["attributes"]["name"]
                return 201, {"data": self._workspace(self.add(name))}
        return None

    def _in_workspace(self, request, workspace, steps):
        given = json.loads(request.body or "{}")
        match request.method, *steps:
            case ["GET" | "PATCH"]:
                pass
            case ["POST", "actions", "lock"] if workspace.lock:
                return 409, {"errors": [{"status": "409", "title": "conflict"}]}
            case ["POST", "actions", "lock"]:
                reason = given.get("reason") or given["data"]["attributes"]["reason"]
                workspace.lock = ("users", reason)
                self.lock_reasons.append(reason)
            case ["POST", "actions", "unlock"]:
                workspace.lock = None
            case ["POST", "state-versions"]:
                attributes = given["data"]["attributes"]
                content = base64.b64decode(attributes.get("state", ""))
                status = "finalized" if content else "pending"
                version = Version(attributes["serial"], content, self.next_date(), status)
                return 201, {"data": self._version(self._store(workspace, version))}
            case ["GET", "current-state-version"] if workspace.current and workspace.may_read:
                return 200, {"data": self._version(workspace.current)}
            case ["GET", "vars" | "all-vars"]:
                return self._page(request, [])
            case _:
                return None
        return 200, {"data": self._workspace(workspace)}

    def _store(self, workspace, version):
        workspace.versions.append(version)
        self.blobs.versions[version.signature] = version
        return version

    def _workspace(self, workspace):
        holder, reason = workspace.lock or (None, None)
        attributes = {
            "name": workspace.name,
            "locked": bool(workspace.lock),
            "locked-reason": reason,
            "tag-names": list(workspace.tags),
            "execution-mode": workspace.execution_mode,
            "terraform-version": "latest",
            "permissions": {"can-read-state-versions": workspace.may_read},
        }
        links = {"locked-by": {"data": {"type": holder, "id": "holder"}}} if holder else {}
        if self.has_relationship:
            current = workspace.current and {"type": "state-versions", "id": workspace.current.id}
            links["current-state-version"] = {"data": current}
        return _resource("workspaces", workspace.id, attributes) | {"relationships": links}

    def _version(self, version):
        signed = f"https://{self.blobs.host}/{version.signature}"
        path = f"/download/{version.signature}"
        urls = {"signed": signed, "relative": path, "redirect": f"https://{self.host}{path}"}
        is_readable = version.status == "finalized"
        attributes = {
            "serial": version.serial,
            "created-at": version.created_at,
            "status": version.status,
            "intermediate": version.intermediate,
            "hosted-state-download-url": urls[self.download] if is_readable else None,
            "hosted-state-upload-url": signed,
            "hosted-json-state-upload-url": f"{signed}?json=1",
        }
        return _resource("state-versions", version.id, attributes | version.attributes)

    def _page(self, request, rows):
        size = min(int(request.query.get("page[size]", 20)), self.page_size)
        number = int(request.query.get("page[number]", 1))
        last = max(1, -(-len(rows) // size))
        pagination = {
            "current-page": number,
            "next-page": number + 1 if number < last else None,
            "total-pages": last,
        }
        data = rows[(number - 1) * size : number * size]
        return 200, {"data": data, "meta": {"pagination": pagination}}


def _resource(kind, key, attributes):
    return {"type": kind, "id": key, "attributes": attributes}


def _fits(workspace, query):
    """Return whether a workspace passes the filters of a listing."""
    names = set(query.get("search[tags]", "").split(",")) - {""}
    pairs = {
        (key, query.get(parameter.replace("[key]", "[value]"), ""))
        for parameter, key in query.items()
        if re.fullmatch(r"filter\[tagged\]\[\d+\]\[key\]", parameter)
    }
    return (
        query.get("search[name]", "") in workspace.name
        and names <= workspace.tags.keys()
        and pairs <= workspace.tags.items()
        and query.get("filter[project][id]") in (None, f"prj-{workspace.project}")
    )


@dataclass
class GitLabState:
    # The date and the content of each serial.
    versions: dict = field(default_factory=dict)
    locked_at: str | None = None
    deleted_at: str | None = None


class GitLab(StandIn):
    """The project acme/infra, with the ID 7."""

    def __init__(self):
        super().__init__()
        self.states = {}
        # Below the role Developer, the token sees the project, but no state.
        self.is_developer = True

    @property
    def location(self):
        return f"gitlab://{self.host}/acme/infra"

    def address(self, name, project="7"):
        return f"https://{self.host}/api/v4/projects/{project}/terraform/state/{name}"

    def save(self, name, document):
        state = self.states.setdefault(name, GitLabState())
        state.versions[document["serial"]] = self.next_date(), encoded(document)
        return state

    def respond(self, request):
        if request.token != TOKEN:
            return 401, {"message": "401 Unauthorized"}
        if request.path == "/api/graphql":
            return 200, {"data": {"project": self._project(**json.loads(request.body))}}
        route = re.fullmatch(
            r"/api/v4/projects/(?:7|acme%2Finfra)/terraform/state/"
            r"(?:([^/]+)|([^/.]+)/versions/(\d+))",  # the second takes no plain dot
            request.path,
        )
        name = unquote(route[1] or route[2]) if route else None
        if route and request.method == "POST":
            self.save(name, json.loads(request.body))
            return 200, b""
        if name not in self.states:
            return NOT_FOUND
        versions = self.states[name].versions
        return 200, versions[int(route[3] or max(versions))][1]

    def _project(self, query, variables):
        if variables["path"] != "acme/infra":
            return None
        assert set(re.findall(r"\$(\w+)", query)) == variables.keys()
        names = sorted(self.states) if self.is_developer else []
        project = {"id": "gid://gitlab/Project/7"}
        if "terraformStates(" not in query:
            name = variables["name"]
            return project | {"terraformState": self._node(name) if name in names else None}
        start = int(variables["after"] or 0)
        end = start + self.page_size
        page = {
            "pageInfo": {"hasNextPage": end < len(names), "endCursor": str(end)},
            "nodes": list(map(self._node, names[start:end])),
        }
        return project | {"terraformStates": page}

    def _node(self, name):
        state, latest = self.states[name], None
        if state.versions:
            serial = max(state.versions)
            created_at = state.versions[serial][0]
            key = f"gid://gitlab/Terraform::StateVersion/{created_at[:10].replace('-', '')}"
            latest = {"id": key, "serial": serial, "createdAt": created_at}
        times = {"lockedAt": state.locked_at, "deletedAt": state.deleted_at}
        return {"name": name, "latestVersion": latest, **times}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        url = urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        scheme, _, token = self.headers.get("Authorization", "").partition(" ")
        if scheme == "Basic":
            token = base64.b64decode(token).decode().partition(":")[2]
        request = Request(self.command, url.path, dict(parse_qsl(url.query)), body, token)
        status, content, *more = self.server.stand_in.handle(request)
        if not isinstance(content, bytes):
            content = json.dumps(content).encode()
        headers = {"Content-Type": "application/vnd.api+json", "TFP-API-Version": "2.6"}
        self.send_response_only(status)
        for name, value in (headers | dict(*more) | {"Content-Length": len(content)}).items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PUT = do_PATCH = serve  # noqa: N815


class _Server(ThreadingHTTPServer):
    def handle_error(self, request, client_address):
        """A client may reject the certificate, or leave its connection open."""


@contextmanager
def running_services(directory):
    """Yield both stand-ins, and the variables with which a client reaches them."""
    directory.mkdir(exist_ok=True)
    certificate, key = self_signed(directory).values()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    hcp, gitlab = Hcp(), GitLab()
    with ExitStack() as stack:
        for stand_in in (hcp, hcp.blobs, gitlab):
            server = stack.enter_context(_Server(("127.0.0.1", 0), _Handler))
            server.socket = tls.wrap_socket(
                server.socket, server_side=True, do_handshake_on_connect=False
            )
            server.stand_in, stand_in.host = stand_in, f"127.0.0.1:{server.server_port}"
            Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
            stack.callback(server.shutdown)
        config = directory / "credentials.tfrc"
        config.write_text(f'credentials "{hcp.host}" {{\n  token = "{TOKEN}"\n}}\n')
        variables = {
            "SSL_CERT_FILE": certificate,
            "TF_CLI_CONFIG_FILE": str(config),
            "TF_CLOUD_HOSTNAME": hcp.host,  # no block may fall back on the real service
            "GITLAB_TOKEN": TOKEN,
            "GITLAB_HOST": "",
            "CHECKPOINT_DISABLE": "1",
        }
        yield hcp, gitlab, variables


def terraform_in(directory, *words, binary="terraform", **variables):
    """Run the real binary with the variables of the test, and return what it prints."""
    done = subprocess.run(
        [require(binary), f"-chdir={directory}", *words],
        env=os.environ | {"TF_INPUT": "0"} | variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def apply_in(directory, *words, **options):
    terraform_in(directory, "init", **options)
    terraform_in(directory, "apply", "-auto-approve", *words, **options)

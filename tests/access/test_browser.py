"""People sign in with Chromium and oidc-provider, through the nginx example under a sub-path."""

import re
import ssl
import subprocess
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import httpx
import pytest
from click.testing import CliRunner
from playwright.sync_api import sync_playwright

from server.commands import kld
from tests.support.modules import scoped_plans
from tests.support.modules.terraform import Folders, programs
from tests.support.network.certificates import self_signed
from tests.support.network.nginx import listening, running_nginx
from tests.support.processes.client import ROOT, start
from tests.support.servers.browsing import launch
from tests.support.servers.daemons import free_ports, require
from tests.support.servers.service import serving
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.slow

PROVIDER = Path(__file__).parent / "provider"
SECRET = "a secret:with+odd%characters"
BARE = "server {{ listen 127.0.0.1:{}; location / {{ proxy_pass {}; }} }}"


@pytest.fixture(scope="module")
def site(guarded, tmp_path_factory):
    if not (PROVIDER / "node_modules").exists():
        pytest.skip("run: npm install --no-package-lock --prefix tests/access/provider")
    directory, database = tmp_path_factory.mktemp("site"), guarded.server.database
    port, provider_port, bare_port = free_ports(3)
    url, certificate = f"https://127.0.0.1:{port}/kilolock", self_signed(directory)["KL_TLS_CERT"]
    (directory / "secret").write_text(f"{SECRET}\n")
    for words in (
        "staff --claim groups=staff --client-id public --permission state:view",
        "roles --claim realm_access.roles=operator --client-id signed --permission state:read",
        (
            "platform --claim groups=platform --client-id confidential --permission state:read"
            f" --permission state:write --client-secret-file {directory}/secret"
        ),
    ):
        command = f"rule create {words} --issuer http://localhost:{provider_port}"
        env = {"KL_DATABASE_URL": database.conninfo("postgres")}
        assert CliRunner().invoke(kld, command, env=env).exit_code == 0
    guarded.server.backend("web/app").post(state(1, resource()))
    with ExitStack() as stack:
        env = {
            "KL_DATABASE_URL": database.conninfo(),
            "KL_QUERY_URL": database.conninfo("kl_query"),
        }
        _, direct = stack.enter_context(serving("--auth=database", f"--public-url={url}/", **env))
        example = (
            (ROOT / "deploy/nginx/kilolock.conf")
            .read_text()
            .replace("listen 443", f"listen 127.0.0.1:{port}")
            .replace("/etc/kilolock", str(directory))
            .replace("http://127.0.0.1:8080", direct)
        )
        servers = example + BARE.format(bare_port, guarded.server.url)
        stack.enter_context(running_nginx(directory, servers, port))
        node = [require("node"), "serve.mjs", str(provider_port), f"{url}/ui/sign-in/callback"]
        stack.enter_context(listening([*node, SECRET], provider_port, cwd=PROVIDER))
        trusted = ssl.create_default_context(cafile=certificate)
        client = stack.enter_context(httpx.Client(base_url=url, verify=trusted, timeout=60))
        require("chromium")
        browser = launch(stack.enter_context(sync_playwright()))
        stack.callback(browser.close)
        bare = f"http://127.0.0.1:{bare_port}"
        yield SimpleNamespace(url=url, ca=certificate, client=client, browser=browser, bare=bare)


@pytest.fixture
def page(site):
    with site.browser.new_context(ignore_https_errors=True) as context:
        context.set_default_timeout(120_000)
        yield context.new_page()


def choose(page, url, rule):
    page.goto(url)
    page.get_by_text("Use single sign-on").click()
    page.get_by_role("link", name=rule, exact=True).click()


def log_in(page, name):
    page.fill("[name=login]", name)
    page.fill("[name=password]", "any")
    page.get_by_role("button", name="Sign-in").click()
    page.get_by_role("button", name="Continue").click()


def test_single_sign_on_leads_back_to_the_page(site, page):
    wanted, missing = f"{site.url}/ui/state?name=web%2Fapp", []
    page.on("response", lambda each: each.status == 404 and missing.append(each.url))
    choose(page, wanted, "staff")
    log_in(page, "bob")
    page.wait_for_url(wanted)
    assert "app" in page.inner_text("h1")
    assert "KL Text" in page.evaluate("getComputedStyle(document.body).fontFamily")
    resolve = "all => all.map(a => new URL(a.getAttribute('href'), location).href)"
    for link in set(page.eval_on_selector_all("a[href]", resolve)):
        response = page.request.get(link)
        assert response.status == 200, link
        assert not re.findall(r'\S+="/ui\S*', response.text())
    page.get_by_role("button", name="Sign out").click()
    page.wait_for_selector("#token")
    assert page.get_by_role("alert").count() == 0
    assert not [url for url in missing if url.startswith("https:")]


@pytest.mark.costly
def test_signing_out_ends_a_sign_in_with_signed_userinfo(site, page):
    choose(page, site.url, "roles")
    log_in(page, "bob")
    page.get_by_role("button", name="Sign out").wait_for()
    (cookie,) = [each for each in page.context.cookies() if each["name"] == "kilolock_token"]
    login = ("kl", cookie["value"])
    assert site.client.get("/v1/states/web/app", auth=login).status_code == 200
    page.get_by_role("button", name="Sign out").click()
    page.wait_for_selector("#token")
    assert site.client.get("/v1/states/web/app", auth=login).status_code == 401
    page.context.add_cookies([cookie])
    assert page.goto(f"{site.url}/ui").status == 401


@pytest.mark.costly
def test_a_person_outside_the_group_is_refused(site, page):
    choose(page, site.url, "platform")
    log_in(page, "bob")
    assert 'its claim groups is ["staff"]' in page.inner_text("[role=alert]")
    page.reload()  # the same code again
    assert "invalid_grant" in page.inner_text("[role=alert]")
    assert page.goto(f"{site.url}/ui").status == 401


def test_the_callback_belongs_to_one_attempt(site):
    def refusal(**params):
        response = site.client.get("/ui/sign-in/callback", params=params)
        assert response.status_code == 401
        return response.text

    assert "another browser" in refusal(code="x", state="")
    location = site.client.get("/ui/sign-in/start?rule=staff").headers["Location"]
    attempt = httpx.URL(location).params["state"]
    assert "another browser" in refusal(code="x", state="other")
    assert "another identity provider" in refusal(code="x", state=attempt, iss="other")
    assert "access_denied" in refusal(error="access_denied", state=attempt)
    assert site.client.get("/ui/sign-in/start?rule=staff&port=1@other").status_code == 400


@pytest.mark.costly
def test_kl_login_and_apply(guarded, site, page, tmp_path):
    env = {"XDG_CONFIG_HOME": str(tmp_path), "SSL_CERT_FILE": site.ca, "BROWSER": "true"}
    with start("login", site.url, "-rule=platform", env=env, stderr=subprocess.PIPE) as process:
        try:
            page.goto(process.stderr.readline().split()[-1].decode())
            log_in(page, "ann")
            assert process.wait(120) == 0, process.stderr.read()
        finally:
            process.kill()
    (file,) = (tmp_path / "kilolock/tokens").iterdir()
    assert file.stat().st_mode & 0o777 == 0o600
    assert len(list((tmp_path / "kilolock/expiry").iterdir())) == 1

    terraform = Folders(tmp_path, next(iter(programs().values())))()
    terraform.use(f"{site.url}/v1/states/web/new")
    terraform.variables.update(env)
    terraform.write('resource "terraform_data" "a" {}')
    scoped_plans.apply_scope(terraform, "-f", "main.tf")
    (author,) = guarded.server.call("version_author", state="web/new")
    assert (author["person"], author["proven"]) == ("ann@example.com", ["person"])
    assert scoped_plans.kl(terraform)("token", site.url).strip() == file.read_text()

    login = ("kl", file.read_text())
    scoped_plans.kl(terraform)("logout", site.url)
    assert not file.exists()
    assert site.client.get("/v1/states/web/new", auth=login).status_code == 401


@pytest.mark.costly
def test_the_token_form_behind_a_proxy(guarded, site, page):
    for url, expected in ((site.url, "Sign out"), (site.bare, "--public-url")):
        page.goto(f"{url}/ui")
        page.fill("#token", guarded.token("state:view"))
        page.get_by_role("button", name="Sign in").click()
        page.get_by_text(expected).wait_for()
    assert site.client.post("/ui/sign-in", headers={"Origin": site.bare}).status_code == 403


def test_a_large_state_with_an_odd_name(guarded, site):
    backend = guarded.server.backend("web/a b%2F?é")
    document = state(1, resource("a", instance({"id": "x" * (2 << 20)})))
    login = ("kl", guarded.token("state:write"))
    assert site.client.post(backend.path, json=document, auth=login).is_success
    assert backend.get().json()["resources"] == document["resources"]

"""Get proof of an identity: the token of a CI job, or an authorization code from a browser.

`kl token` and `kl login` send this OpenID Connect proof to the server's /v1/token, which exchanges
it for a short-lived Kilolock token. A rule, which is stored on the server, says whose identity is
accepted and which permissions that token has.
"""

import queue
import secrets
import threading
import webbrowser
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl, urlencode, urlsplit

import httpx

from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.network.http_options import client_options, describe_failure, is_untrusted
from pyengine.network.pkce import challenge_of
from pyengine.network.retrying import pausing, retry
from pyengine.settings.values import invalid, parse_token
from pyengine.text.pasted import read_trimmed
from pyengine.text.textfile import read_text

_SIGN_IN_SECONDS: Final = 600
_PAUSES: Final = (0.1, 1, 3)  # seconds between the attempts to get a token from GitHub Actions


def find_id_token(audience: str, file: Path | None, env: Mapping[str, str]) -> str:
    """Return the identity token of this job. Raises `invalid_configuration`, `sign_in_failed`."""
    if file:
        return parse_token(read_text(file))
    if env.get("KL_ID_TOKEN"):
        return parse_token(env["KL_ID_TOKEN"])

    # GitHub Actions does not put the token into the environment, but issues it on request.
    address = read_trimmed(env, "ACTIONS_ID_TOKEN_REQUEST_URL")
    bearer = read_trimmed(env, "ACTIONS_ID_TOKEN_REQUEST_TOKEN")
    if not address or not bearer:
        raise invalid(
            "this job has no identity token. In GitHub Actions, add the permission id-token: write;"
            " in GitLab, add KL_ID_TOKEN to id_tokens; elsewhere, use -id-token-file"
        )
    try:
        url = httpx.URL(address).copy_set_param("audience", audience)
        headers = {"Authorization": f"Bearer {bearer}"}
        with httpx.Client(headers=headers, timeout=30, **client_options(url, env)) as client:
            response = retry(
                lambda: client.get(url).raise_for_status(), _is_temporary, **pausing(_PAUSES)
            )
        return str(response.json()["value"])
    except httpx.HTTPStatusError as exc:
        problem = f"(status {exc.response.status_code}); run the job again"
    except (httpx.HTTPError, httpx.InvalidURL, ValueError, LookupError, TypeError) as exc:
        reason = describe_failure(exc)
        problem = f"because {reason}" if is_untrusted(exc) else f"({reason}); run the job again"
    raise KilolockError("sign_in_failed", f"GitHub Actions issued no identity token {problem}")


def _is_temporary(error: BaseException) -> bool:
    if isinstance(error, httpx.HTTPStatusError):
        return error.response.is_server_error or error.response.status_code == 429
    network_errors = (httpx.NetworkError, httpx.RemoteProtocolError, httpx.TimeoutException)
    return isinstance(error, network_errors) and not is_untrusted(error)


def authorize(reporter: Reporter, server: str, rule: str) -> dict[str, str]:
    """Let the user sign in with a browser. Return `code` and `code_verifier` for /v1/token.

    This is OAuth's authorization code flow. The browser starts at the server, signs in at the
    identity provider, and is finally redirected to a listener on this machine with the code.
    """
    # OAuth's `state` parameter ties the redirect to this sign-in. It is not a Terraform state.
    state = secrets.token_urlsafe(32)
    # The browser sees only a hash of the verifier, so a stolen code is useless (PKCE).
    verifier = secrets.token_urlsafe(32)
    responses: queue.Queue[dict[str, str]] = queue.Queue()

    class Receiver(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            given = dict(parse_qsl(urlsplit(self.path).query))
            if not secrets.compare_digest(given.get("state", "").encode(), state.encode()):
                self.send_error(404)
                return
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; charset=utf-8")
            self.end_headers()
            self.wfile.write(b"You can close this page. kl shows the result in your terminal.\n")
            responses.put(given)

        def log_message(self, *_: object) -> None:
            """Log nothing: the URL contains the authorization code."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as listener:
        query = {"rule": rule, "port": listener.server_port, "state": state}
        url = f"{server}/ui/sign-in/start?{urlencode(query)}&challenge={challenge_of(verifier)}"
        reporter.notice(f"sign in with a browser on this machine: {url}")
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        threading.Thread(target=webbrowser.open, args=(url,), daemon=True).start()
        try:
            response = responses.get(timeout=_SIGN_IN_SECONDS)
        except queue.Empty:
            raise KilolockError("sign_in_failed", "the sign-in timed out; try again") from None
        finally:
            listener.shutdown()
    if "code" not in response:
        raise KilolockError(
            "sign_in_failed", f"the identity provider refused the sign-in: {response.get('error')}"
        )
    return {"code": response["code"], "code_verifier": verifier}

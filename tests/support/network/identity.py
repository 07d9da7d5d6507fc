"""An issuer of identity tokens on loopback, with the endpoints of GitHub Actions."""

import json
import threading
import time
import uuid
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import rsa

_RUNNER_TOKEN = "token-of-the-runner"


class Issuer:
    def __init__(self, url):
        self.url, self.requests, self.is_down = url, [], False
        # A JWT that the userinfo endpoint returns instead of JSON.
        self.signed_userinfo = None
        self.rotate()

    def rotate(self):
        """Replace the signing key."""
        self.key, self.key_id = rsa.generate_private_key(65537, 2048), uuid.uuid4().hex

    def key_set(self):
        public = jwt.algorithms.RSAAlgorithm.to_jwk(self.key.public_key(), as_dict=True)
        return {"keys": [public | {"kid": self.key_id, "alg": "RS256", "use": "sig"}]}

    def claims(self, audience, **claims):
        """Return the claims of a token. None leaves a claim out."""
        usual = {"iss": self.url, "aud": audience, "sub": "job", "exp": int(time.time()) + 3600}
        return {name: value for name, value in (usual | claims).items() if value is not None}

    def sign(self, audience, **claims):
        key = self.signing_key("RS256")
        return jwt.encode(self.claims(audience, **claims), key, "RS256", {"kid": self.key_id})

    def signing_key(self, algorithm):
        """Return the private key as a JWK, because PyJWT 2.16 deprecates raw keys."""
        return jwt.PyJWK(jwt.algorithms.RSAAlgorithm.to_jwk(self.key, as_dict=True), algorithm)

    def github_env(self, **claims):
        """Return the variables of a job whose identity token has these claims."""
        return {
            "ACTIONS_ID_TOKEN_REQUEST_URL": f"{self.url}/job?{urlencode(claims)}",
            "ACTIONS_ID_TOKEN_REQUEST_TOKEN": _RUNNER_TOKEN,
        }


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        issuer, url = self.server.issuer, urlsplit(self.path)
        issuer.requests.append(url.path)
        if url.path == "/userinfo" and issuer.signed_userinfo:
            self.send_response(200)
            self.send_header("Content-Type", "application/jwt")
            self.end_headers()
            self.wfile.write(issuer.signed_userinfo.encode())
            return
        body = {
            "/.well-known/openid-configuration": {
                "issuer": issuer.url,
                "jwks_uri": f"{issuer.url}/keys",
                "token_endpoint": f"{issuer.url}/token",
                "userinfo_endpoint": f"{issuer.url}/userinfo",
            },
            "/userinfo": {"sub": "person", "groups": ["staff"], "email": "unverified@example.com"},
            "/keys": issuer.key_set(),
        }.get(url.path)
        if url.path == "/job" and self.headers["Authorization"] == f"Bearer {_RUNNER_TOKEN}":
            body = {"value": issuer.sign(**dict(parse_qsl(url.query)))}
        self._respond(body)

    def do_POST(self):
        """Return the authorization code as the ID token, without checking PKCE."""
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        self._respond({"id_token": form["code"], "access_token": "any"})

    def _respond(self, body):
        self.send_response(502 if self.server.issuer.is_down else 200 if body else 404)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


@contextmanager
def running_issuer():
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        server.issuer = Issuer(f"http://127.0.0.1:{server.server_port}")
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server.issuer
        finally:
            server.shutdown()

"""A program: moto's server on a free port, answering one request at a time.

moto is not thread-safe. If the first two requests for a service overlap, one can fail after it has
created its object, and the provider's retry then fails because the object exists.
Under load, a provider may also repeat a POST that has succeeded. It then gets the same response.

/control/requests returns the number of requests so far. After /control/refuse, and until
/control/allow, the requests that change a parameter or a policy are denied.
/control/actions returns the actions since its last call, such as `kms:ListKeys`, one on each line.
/control/deny?PATTERN denies the actions that match from then on; without a pattern, it denies none.
"""

import io
import re
import threading
from urllib.parse import unquote

from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import run_simple
from werkzeug.wrappers import Request, Response

_MOTO = DomainDispatcherApplication(create_backend_app)
_TURN = threading.Lock()
_DENIED_XML = "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>"
_DENIED_JSON = '{"__type": "AccessDeniedException", "message": "AccessDenied"}'


class Cloud:
    def __init__(self):
        self.requests = 0
        self.refuses = False
        self._actions = []
        self._denied = ""
        self._responses = {}  # by the ID that all attempts of one call share

    def __call__(self, environ, start_response):
        with _TURN:
            call = environ.get("HTTP_AMZ_SDK_INVOCATION_ID")
            if not call or environ["REQUEST_METHOD"] != "POST":
                return self._choose(environ)(environ, start_response)
            response = self._responses.get(call)
            if response is None:
                response = Response.from_app(self._choose(environ), environ, buffered=True)
                if response.status_code < 300:
                    self._responses[call] = response
            return response(environ, start_response)

    def _choose(self, environ):
        """Return the application that answers a request."""
        path = environ["PATH_INFO"]
        if path == "/control/actions":
            actions, self._actions = self._actions, []
            return Response("\n".join(actions))
        if path == "/control/deny":
            self._denied = unquote(environ["QUERY_STRING"])
            return Response()
        if path.startswith("/control/"):
            if path != "/control/requests":
                self.refuses = path == "/control/refuse"
            return Response(str(self.requests))
        self.requests += 1
        action = _action_of(environ)
        self._actions.append(action)
        is_refused = self.refuses and action.endswith((":PutParameter", ":CreatePolicyVersion"))
        if not is_refused and not (self._denied and re.search(self._denied, action)):
            return _describe_key(environ) if action == "kms:DescribeKey" else _MOTO
        if "HTTP_X_AMZ_TARGET" in environ:
            return Response(_DENIED_JSON, 400)
        return Response(_DENIED_XML, 403)


def _describe_key(environ):
    """moto has no keys that AWS manages. Let those with the usual description be such keys."""
    response = Response.from_app(_MOTO, environ, buffered=True)
    if b"Default key that protects" in response.data:
        response.data = response.data.replace(b'"CUSTOMER"', b'"AWS"')
    return response


def _action_of(environ):
    """Return the service and the action of a request, or for a REST API, its method and path."""
    signed = re.search(r"/([\w-]+)/aws4_request", environ.get("HTTP_AUTHORIZATION", ""))
    action = environ.get("HTTP_X_AMZ_TARGET", "").rpartition(".")[2]
    if not action and environ.get("CONTENT_TYPE", "").startswith("application/x-www-form"):
        body = Request(environ).get_data()
        environ["wsgi.input"] = io.BytesIO(body)
        if named := re.search(rb"\bAction=(\w+)", body):
            action = named[1].decode()
    path = f"{environ['REQUEST_METHOD']} {environ['PATH_INFO']}?{environ['QUERY_STRING']}"
    return f"{signed[1] if signed else ''}:{action or path.removesuffix('?')}"


if __name__ == "__main__":
    # Without threads, a client's idle connection would block all others.
    run_simple("127.0.0.1", 0, Cloud(), threaded=True)

"""A program: moto's server on a free port, answering one request at a time.

moto is not thread-safe. If the first two requests for a service overlap, one can fail after it has
created its object, and the provider's retry then fails because the object exists.
"""

import threading

from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import run_simple

_MOTO = DomainDispatcherApplication(create_backend_app)
_TURN = threading.Lock()


def answer(environ, start_response):
    with _TURN:
        return _MOTO(environ, start_response)


if __name__ == "__main__":
    # Without threads, a client's idle connection would block all others.
    run_simple("127.0.0.1", 0, answer, threaded=True)

"""The routes of the server."""

import re
from pathlib import Path

from pyengine.settings import Settings
from server.app import create_app


def routes() -> list[tuple[str, str]]:
    """Return the method and the path of each, such as ("LOCK", "/v1/states/{name}")."""
    app = create_app(Settings(data_dir=Path("/nowhere"), database_url="dbname=none"))
    app.router.finalize()
    return [
        (method, "/" + re.sub(r"<(\w+)[^>]*>", r"{\1}", route.path))
        for route in app.router.routes
        for method in sorted(route.methods)
        if method != "OPTIONS"
    ]

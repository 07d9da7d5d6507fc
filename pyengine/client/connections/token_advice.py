"""The advice in the error message for a request that the server did not authenticate.

A token can come from several settings, so the user needs to know which one to correct.
"""

from pyengine.settings import Settings
from pyengine.settings.trust import saved_token


def advice_for(settings: Settings) -> str:
    """Name the place from which the rejected token came, or ask for a token if none was sent."""
    if not settings.token:
        if "authorization" in map(str.lower, settings.headers):
            return "replace the token in the backend's Authorization header"
        return "set KL_TOKEN"
    if settings.token == saved_token(settings.state_url):
        return "sign in again: kl login URL -rule NAME"
    if settings.sources.get("token") == "backend":
        return "replace the token in TF_HTTP_PASSWORD, or in the backend's password"
    return "replace the token in KL_TOKEN"

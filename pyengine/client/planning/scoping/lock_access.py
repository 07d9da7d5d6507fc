"""Explain a plan that failed because its token cannot lock the state.

Terraform's `http` backend hides the server's reason. So after a failed plan, kl checks two causes
itself: it has withheld the token from Terraform, or the token lacks the permission to write.
"""

from collections.abc import Sequence

from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform import flags as terraform_flags
from pyengine.errors import KilolockError
from pyengine.settings.trust import same_server


def explain_refused_lock(root: RootModule, flags: Sequence[str]) -> list[str]:
    """Return a notice if a plan with these flags takes a lock that its token cannot get."""
    address = root.backend.address("lock_address")
    if not (address and terraform_flags.is_on(flags, "-lock", default=True)):
        return []

    # A token from the backend's own settings reaches Terraform without kl.
    has_users_token = root.settings.token and root.settings.sources.get("token") != "backend"
    if has_users_token and not same_server(address, root.settings.state_url):
        notice = (
            "kl did not give your token to Terraform, because lock_address or TF_HTTP_LOCK_ADDRESS"
            " names another server than the state's address"
        )
        return [notice]

    try:
        root.state.call("require_access", permission="state:write")
    except KilolockError as exc:
        if exc.code == "forbidden":
            return [f"cannot lock the state: {exc.message}; to only plan, run kl plan -lock=false"]
    return []

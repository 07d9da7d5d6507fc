"""Read .kl.toml. It comes with the repository, so it cannot name a secret or a database."""

from pathlib import Path
from typing import Any, Final

from pyengine.settings.values import invalid
from pyengine.textfile import read_text

_SETTINGS: Final = ("state_url", "protocol", "always_plan")


def read_project_file(cwd: Path) -> dict[str, Any]:
    """Return the settings of the nearest .kl.toml, from here up to the root of the repository."""
    path = next((f / ".kl.toml" for f in (cwd, *cwd.parents) if _ends_search(f)), None)
    if path is None or not path.is_file():
        return {}
    import tomllib

    try:
        values = tomllib.loads(read_text(path))
    except (OSError, tomllib.TOMLDecodeError) as exc:
        raise invalid(f"{path}: {exc}") from exc
    # Other clients of the protocol want to be told where the token is.
    if values.pop("auth", {}) not in ({}, {"token_env": "KL_TOKEN"}):
        raise invalid(f'{path}: [auth] can only have token_env = "KL_TOKEN"')
    if unknown := values.keys() - _SETTINGS:
        raise invalid(
            f"{path}: {min(unknown)!r} is not a setting for this file; use {', '.join(_SETTINGS)}"
        )
    if not isinstance(values.get("state_url", ""), str):
        raise invalid(f"{path}: state_url must be a string")
    types = values.get("always_plan", [])
    if not isinstance(types, list) or not all(isinstance(name, str) and name for name in types):
        raise invalid(f'{path}: always_plan must be a list of types, such as ["helm_release"]')
    return values


def _ends_search(folder: Path) -> bool:
    return (folder / ".kl.toml").is_file() or (folder / ".git").exists()

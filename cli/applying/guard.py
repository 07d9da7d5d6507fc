"""Protect other states from an apply of one root module."""

from collections.abc import Iterable
from typing import Final

from cli.output import print_notice
from cli.planning.links import OVERRIDE, Link

STOPPED: Final = f"an apply without a prompt stops here; to continue, add {OVERRIDE}"


def stops_unattended(links: Iterable[Link]) -> bool:
    """Return whether a plan with these links needs a prompt or the override. If so, say that."""
    is_stopped = any(link.stops_apply for link in links)
    if is_stopped:
        print_notice(STOPPED)
    return is_stopped

"""The choices on the Inventory page, as URL parameters and as SQL.

A *filter* is a parameter such as `region=eu-west-1` or `tag.team=shop`. Its value can also be ANY
or NONE. A tag can have any string as its value, so a leading `=` means "exactly what follows".
"""

from dataclasses import dataclass, replace
from datetime import date
from typing import Final, Self
from urllib.parse import urlencode

from psycopg.sql import quote

from pyengine.errors import KilolockError
from server.web.routing import Arguments

ANY: Final = "(any)"
NONE: Final = "(none)"
TAG: Final = "tag."
COLUMNS: Final = ("type", "account", "region")
_OTHER_PARAMETERS: Final = ("at", "skip", "format")


def filter_value(value: str | None) -> str:
    """Return the value of the filter that selects a stored value."""
    if value is None:
        return NONE
    if value in ("", ANY, NONE) or value.startswith("="):
        return f"={value}"
    return value


def valid_filters(arguments: Arguments) -> dict[str, str]:
    """Return the parameters of a URL that are filters."""
    return {
        name: value
        for name, value in arguments.items()
        if name in COLUMNS or (name.startswith(TAG) and "\0" not in name)
    }


@dataclass(frozen=True)
class Selection:
    """A set of managed objects."""

    filters: dict[str, str]
    # The objects are those at the start of this day in UTC. None is the present.
    day: date | None = None

    @classmethod
    def read(cls, arguments: Arguments) -> Self:
        """Return the selection of a URL. Raises `invalid_request`."""
        filters = valid_filters(arguments)
        for name in arguments:
            # A mistyped filter must not select everything.
            if name not in filters and name not in _OTHER_PARAMETERS:
                message = f'unknown parameter "{name}"; use type, account, region, tag.KEY or at'
                raise KilolockError("invalid_request", message)
        if not arguments.get("at"):
            return cls(filters)
        try:
            return cls(filters, date.fromisoformat(arguments["at"]))
        except ValueError as exc:
            message = f'"{arguments["at"]}" is not a date; use YYYY-MM-DD'
            raise KilolockError("invalid_request", message) from exc

    def where(self, name: str, value: str) -> Self:
        """Add or change a filter."""
        return replace(self, filters=self.filters | {name: value})

    def without(self, *names: str) -> Self:
        """Remove filters."""
        kept = {name: value for name, value in self.filters.items() if name not in names}
        return replace(self, filters=kept)

    def on(self, day: date | None) -> Self:
        """Change the date."""
        return replace(self, day=day)

    def url(self, **more: object) -> str:
        """Return the URL of the page, with further parameters."""
        parameters = self.filters | {"at": self.day} | more
        query = urlencode({name: value for name, value in parameters.items() if value}, safe="()")
        return f"/ui/inventory?{query}" if query else "/ui/inventory"

    @property
    def tag_keys(self) -> list[str]:
        """Return the keys of the tags that have a filter."""
        return [name.removeprefix(TAG) for name in self.filters if name.startswith(TAG)]

    @property
    def moment(self) -> str | None:
        """Return the start of the day as a reference to a version, or None for the present."""
        return f"{self.day}T00:00Z" if self.day else None

    def select(self, columns: str, view: str | None = None, join: str = "") -> str:
        """Return a query of the objects. It has literals, because users can take it with them."""
        if view is None:
            view = f"kl.inventory_at('{self.day} 00:00 UTC')" if self.day else "kl.inventory"
        query = f"select {columns}\nfrom {view}{join}"
        if self.filters:
            conditions = [_condition(name, value) for name, value in self.filters.items()]
            query += "\nwhere " + "\n    and ".join(conditions)
        return query

    def subquery(self, columns: str, view: str | None = None) -> str:
        """Return the same query for use in a statement that has placeholders."""
        return self.select(columns, view).replace("%", "%%")


def _condition(name: str, value: str) -> str:
    literal = quote(value.removeprefix("="))
    if name in COLUMNS:
        special = {ANY: f"{name} is not null", NONE: f"{name} is null"}
        return special.get(value, f"{name} = {literal}")
    # Null tags match neither: a type without tags does not lack one, and masked tags are unknown.
    key = quote(name.removeprefix(TAG))
    special = {ANY: f"tags ? {key}", NONE: f"not tags ? {key}"}
    return special.get(value, f"tags ->> {key} = {literal}")

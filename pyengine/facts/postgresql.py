"""The releases of PostgreSQL on which the SQL runs."""

from typing import Final

SUPPORTED: Final = range(15, 19)  # the tested versions; later ones are accepted, too

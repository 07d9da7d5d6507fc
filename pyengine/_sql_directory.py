"""Where the SQL files are. Unlike pyengine.install, this does not load the database driver."""

from pathlib import Path
from typing import Final

_PACKAGE: Final = Path(__file__).resolve().parent
# In the installed package, or else in the checkout.
SQL_DIRECTORY: Final = (
    _PACKAGE / "_sql" if (_PACKAGE / "_sql").is_dir() else _PACKAGE.parent / "sql"
)

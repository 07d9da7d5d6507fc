"""Read the [[root]] tables of a repository, and turn their variables into Terraform's flags.

A [[root]] table in a .kl.toml file declares a *root*: a root module's directory with one state and
its variables. Several tables can share a directory, such as one for each environment. `-root NAME`
selects one of them, and `-recursive` runs all those below the directory `top`.

A table with `*` in its directory is a *pattern*. It declares no root, but gives its variables to
the root modules that it matches.
"""

import os
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from pyengine.client.configuration.files.checkout import Checkout, Directories
from pyengine.client.configuration.graph.bodies import body_in
from pyengine.client.configuration.values.data_files import repository_of
from pyengine.errors import KilolockError
from pyengine.settings.project_file import PROJECT_FILE, DeclaredRoot, read_declared_roots

# The temporary variable file that has the typed values of a [[root]] table.
TABLE_VARIABLES: Final = f"variables-of{PROJECT_FILE}.tfvars.json"


def read_tables(top: Path, directories: Iterable[Path]) -> list[DeclaredRoot]:
    """Return the tables of the files above `top` and in these directories, outer files first."""
    repository = repository_of(top)
    above = [path for path in top.parents if not repository or path.is_relative_to(repository)]
    files = (place / PROJECT_FILE for place in (*reversed(above), *directories))
    tables: list[DeclaredRoot] = []
    for file in files:
        if file.is_file():
            tables += read_declared_roots(file)
    return tables


def variable_flags(
    table: DeclaredRoot, directory: Path, shared: Directories, scratch: Path
) -> list[str]:
    """Return the flags that give Terraform a table's variables with their TOML types.

    -var suits a string, and parses it if the variable has a collection type. It also makes
    Terraform refuse a variable that is not declared. Every other value needs a file.

    That file is written below `scratch`. `shared` caches the parsed module directories.
    """
    flags, typed = [], {}
    for path in table.var_files:
        # In a pattern, a leading slash stands for the directory of the .kl.toml file.
        from_file = os.path.relpath(table.file.parent / path.lstrip("/"), directory)
        flags.append(f"-var-file={from_file if table.pattern and path[0] == '/' else path}")
    declared = Checkout(directory, (), shared).module("")
    for name, value in table.typed_variables.items():
        is_string = value.startswith(b'"')  # the value is JSON
        kind = body_in(declared, f"var.{name}").text("type").strip('"() ')
        needs_var_flag = f"var.{name}" not in declared or (is_string and kind != "any")
        if needs_var_flag:
            text = msgspec.json.decode(value) if is_string else table.variables[name]
            flags.append(os.fsdecode(f"-var={name}={text}".encode()))
        else:
            typed[name] = msgspec.Raw(value)
    if typed:
        file = Path(tempfile.mkdtemp(dir=scratch), TABLE_VARIABLES)
        file.write_bytes(msgspec.json.encode(typed))
        flags.append(f"-var-file={file}")
    return flags


def by_directory(top: Path, every_table: Sequence[DeclaredRoot]) -> dict[Path, list[DeclaredRoot]]:
    """Return the tables that declare roots below `top`. Raises `invalid_configuration`."""
    found = defaultdict(list)
    for table in every_table:
        if not table.pattern and table.directory.is_relative_to(top):
            found[table.directory].append(table)
    for directory, tables in found.items():
        # Each name selects a TF_DATA_DIR, and a file system may ignore case.
        names = {table.name.lower() for table in tables}
        has_distinct_names = "" not in names and len(names) == len(tables)
        if len(tables) > 1 and not has_distinct_names:
            raise KilolockError(
                "invalid_configuration",
                f"{tables[-1].file}: give each [[root]] of {directory} a different name",
            )
    return found

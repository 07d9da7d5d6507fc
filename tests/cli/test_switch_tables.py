"""A switch edits the [[root]] tables of .kl.toml, and keeps what the user wrote."""

import tomllib

import pytest

from pyengine.client.migration.switch.files import TextFile
from pyengine.client.migration.switch.tables import Table, write_tables
from pyengine.settings.project_file import read_declared_roots

START = '[[root]]\ndirectory = "app"\n'
INACTIVE = '\n# [[root]]\n# directory = "empty"\n'


def completed(tmp_path, text, var_files, encoding="utf-8"):
    """Return the text after its first table has got these files and the variable env."""
    (tmp_path / "app").mkdir()
    path = tmp_path / ".kl.toml"
    path.write_text(text, encoding)
    table = Table.of(read_declared_roots(path)[0])
    table.var_files = var_files
    table.variables["env"] = "prod"
    file = TextFile(path, edit_generated=False)
    write_tables(file, [table])
    return file.result.decode(encoding)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "own",
    [
        "variables = { a = 1, b = [true] } # why\n",
        "variables.a = 1 # why\nvariables.b = [true]\n",
        "[root.variables] # why\na = 1\nb = [true]\n",
    ],
)
def test_new_keys_stay_above_a_table_that_is_commented_out(tmp_path, own, encoding):
    text = completed(tmp_path, START + own + INACTIVE, ["x.tfvars"], encoding)
    assert text.endswith(INACTIVE)
    assert " # why\n" in text
    variables = {"a": 1, "b": [True], "env": "prod"}
    assert tomllib.loads(text)["root"] == [
        {"directory": "app", "var_files": ["x.tfvars"], "variables": variables}
    ]


@pytest.mark.parametrize("names", [["a", "b", "c"], ["c", "a", "b"], ["b", "a"]])
def test_a_list_with_comments_gets_the_new_order(tmp_path, names):
    text = completed(tmp_path, START + 'var_files = [\n  "a", # why\n  "b",\n]\n', names)
    assert tomllib.loads(text)["root"][0]["var_files"] == names
    assert '"a", # why\n' in text

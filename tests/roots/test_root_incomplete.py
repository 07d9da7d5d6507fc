"""A review is complete, or says where it is not."""

import pytest

from pyengine.client.terraform.masking import without_secrets
from tests.support.modules.scoped_plans import install_providers
from tests.support.teams.monorepo import summarized


@pytest.fixture
def summary(repository):
    return repository.terraform.folder / "plan.md"


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_root_without_a_preview_shows_its_own_changes(repository, summary):
    repository.root("net", 'R "a" { count = 1 }\noutput "ids" { value = T.a[*].id }')
    routes = 'READ(net)\nR "route" { for_each = toset(O.net.ids) }\n'
    repository.root("app", routes + 'R "db" {}\noutput "v" { value = length(T.route) }')
    repository.root("edge", 'READ(app)\nR "a" { input = O.app.v }\nR "old" {}')
    repository.root("early", routes)
    repository.apply()
    repository.edit("net/main.tf", "count = 1", "count = 2")
    repository.edit("net/main.tf", "output", 'output "added" { value = 1 }\noutput')
    repository.edit("app/main.tf", '"db"', '"orders"')
    repository.edit("edge/main.tf", '"old"', '"new"')
    repository.root("early", routes + 'R "a" { input = O.net.added }')
    review = summary.with_suffix(".json")
    done = repository.plan(f"-summary {summary} -out {review}")
    incomplete = dict.fromkeys(["app", "edge", "early"], "incomplete")
    assert done.results == {"net": "changes"} | incomplete
    assert "needs an output that net has not stored yet" in done.table["early"][1]
    assert "-target" not in done.out
    assert summarized(summary)["app"]["terraform_data.db"] == "destroy"
    assert summarized(summary)["edge"]["terraform_data.old"] == "destroy"

    done = repository.kl(f"apply -recursive {review}", 1)
    assert done.results == {
        "net": "applied",
        "app": "stopped",
        "early": "stopped",
        "edge": "not run",
    }
    assert "its review was incomplete" in done.table["app"][1]


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_mistake_in_a_root_without_a_preview_still_fails(repository):
    repository.root("net", 'R "a" {}\noutput "id" { value = T.a.id }')
    repository.root("new", 'READ(net)\nR "a" { for_each = toset([O.net.id]) }')
    repository.root("typo", 'READ(net)\nR "a" { for_each = toset([O.net.idd]) }')
    done = repository.plan(code=1)
    assert done.results == {"net": "changes", "typo": "failed", "new": "incomplete"}
    assert "needs a state that net has not stored yet" in done.table["new"][1]


@pytest.mark.costly
def test_data_sources_that_look_up_upstream_objects(repository):
    install_providers(repository.terraform, "local")
    file = 'resource "local_file" "{0}" {{\nfilename = "../{0}"\ncontent = "one"\n}}\n'
    output = 'output "{0}" {{ value = local_file.{0}.filename }}\n'
    lookup = 'READ(net)\ndata "local_file" "f" { filename = O.net.%s }\n'
    repository.root("net", (file + output).format("image"))
    outputs = 'output "image" { value = data.local_file.f.content }\noutput "name" { value = 1 }'
    repository.root("app", lookup % "image" + outputs)
    for name in ("image", "name"):
        repository.root(f"of-{name}", f'READ(app)\nR "a" {{ input = O.app.{name} }}')
    repository.settle()
    changed = (file + output).format("image").replace("one", "two")
    repository.root("net", changed + (file + output).format("setting"))
    repository.root("new", lookup % "setting")
    done = repository.plan()
    assert done.results == {"net": "changes"} | dict.fromkeys(
        ["app", "new", "of-image"], "incomplete"
    )
    assert done.table["app"][1] == "data.local_file.f may see the changes of net"
    assert "a data source failed" in done.out


@pytest.mark.costly
def test_lookups_in_a_chain_and_in_a_cycle(repository):
    install_providers(repository.terraform, "null")
    own = 'R "a" { input = 1 }\noutput "id" { value = T.a.id }\n'
    lookup = 'READ({0})\ndata "null_data_source" "a" {{ inputs = {{ a = O.{0}.id }} }}'
    repository.write(".kl.toml", "skip_unedited = true")
    for name in "abcxy":
        repository.root(name, own)
    repository.apply()
    for name, upstream in ("ba", "cb", "xy", "yx"):
        repository.root(name, own + lookup.format(upstream))
    repository.plan()
    for name in "ay":
        repository.edit(f"{name}/main.tf", "input = 1", "input = 2")
    done = repository.plan()
    assert done.results == {"a": "changes"} | dict.fromkeys("bxy", "incomplete")
    assert "c" not in done.planned
    assert repository.apply().planned == {"a", "b", "x", "y"}


@pytest.mark.costly
def test_lookups_behind_declarations_and_unknown_addresses(repository):
    install_providers(repository.terraform, "null")
    lookup = 'data "null_data_source" "a" { inputs = { id = "known" } }\n'
    imported = 'import {\nto = T.a\nid = "known"\n}\n'
    repository.root("net", imported + 'R "a" { input = 1 }\noutput "v" { value = 1 }')
    repository.root("reader", 'READ(net)\noutput "v" { value = length([O.net.v]) }')
    repository.root("middle")
    repository.root("declared", lookup)
    table = '[[root]]\ndirectory = "{}"\nafter = ["{}"]\n'
    repository.write(
        ".kl.toml", table.format("middle", "reader") + table.format("declared", "middle")
    )
    repository.apply()
    repository.edit("net/main.tf", "1", "2")
    repository.root(
        "hidden",
        lookup + 'data "terraform_remote_state" "net" {\nbackend = "http"\n'
        'config = { address = trim("STATES/net", " ") }\n}\nR "a" { input = O.net.v }',
    )
    incomplete = dict.fromkeys(["declared", "hidden"], "incomplete")
    assert repository.plan().results == {"net": "changes"} | incomplete


@pytest.mark.costly
def test_a_reader_with_an_unknown_address_and_no_preview_is_incomplete(repository):
    repository.root("net", 'output "v" { value = 1 }')
    repository.root("dns", 'output "v" { value = 1 }')
    for name in ("net", "dns"):
        # A copy of the configuration would list the files that a preview adds.
        repository.root(
            f"of-{name}",
            'data "terraform_remote_state" "up" {\nbackend = "http"\n'
            f'config = {{ address = trim("STATES/{name}", " ") }}\n}}\n'
            'R "a" { input = [O.up.v, fileset(path.module, "*.tf")] }',
        )
    repository.apply()
    repository.edit("net/main.tf", "1", "2")
    done = repository.plan()
    assert done.results == {"net": "changes", "of-net": "incomplete"}
    assert "cannot be previewed after net" in done.table["of-net"][1]


@pytest.mark.costly
def test_a_preview_prints_no_secret_and_no_marker(repository, summary):
    secrets = 'output "%s" {\nvalue = %s\nsensitive = true\n}\n'
    repository.root(
        "db",
        secrets % ("password", '"oldest-secret"')
        + secrets % ("login", 'jsonencode({ pin = "p<1" , key = "a&b&oldest" })'),
    )
    repository.root("middle", 'READ(db)\noutput "passed" { value = O.db.password }')
    repository.root(
        "app",
        'data "terraform_remote_state" "db" {\nbackend = "http"\n'
        'config = { address = "STATES/db" }\nlifecycle {\npostcondition {\n'
        'condition = length(self.outputs) == 2\nerror_message = "Other outputs."\n}\n}\n}\n'
        'R "a" { triggers_replace = O.db.login }',
    )
    repository.root("far", 'READ(middle)\nR "a" { for_each = toset([O.middle.passed]) }')
    repository.apply()
    repository.edit("db/main.tf", "oldest", "newest")
    done = repository.plan(f"-summary {summary}")
    assert summarized(summary)["far"].keys() == {'terraform_data.a["***"]'}
    assert done.results == dict.fromkeys(["db", "middle", "app", "far"], "changes")
    assert [word for word in ("oldest", "newest", "p<1") if word in done.out] == []

    repository.root("dns", 'output "v" { value = 1 }')
    both = 'R "b" { input = "${O.middle.passed}@${O.dns.v}" }'
    repository.root("far", f"READ(middle)\nREAD(dns)\n{both}")
    done = repository.plan("-only dns -only far")
    assert 'input  = "***@1"' in done.out
    assert "oldest" not in done.out


@pytest.mark.parametrize(
    ("secret", "printed", "expected"),
    [
        ("abc", 'abc = "abc"', 'abc = "***"'),
        ('ab"cd\\ef', 'url = "u:ab\\"cd\\\\ef@h"', 'url = "u:***@h"'),
        ("S<&>2x", r'"x=\"S\\u003c\\u0026\\u003e2x\""', r'"x=\"***\""'),
        ("a b c d", "  a b c d\n", "  ***\n"),
        ({"pin": 12345678}, "pin = 12345678", "pin = ***"),
        ('{"a":"x\\u003cy"}', 'a = "x<y"', 'a = "***"'),
        ({"Key-12": True, "enabled": True}, "Key-12 = true, enabled", "*** = true, enabled"),
    ],
)
def test_masks(secret, printed, expected):
    assert without_secrets(printed.encode(), [secret]).decode() == expected


@pytest.mark.costly
@pytest.mark.parametrize(
    ("before_apply", "detail"),
    [
        (
            """curl -sX LOCK -d '{{"ID":"other"}}' $(grep -om1 'http:[^"]*' backend.tf)""",
            "the state is locked",
        ),
        ("touch errored.tfstate; exit 1", "first run: kl -chdir="),
        ("kill -INT $PPID; exit 1", "it was interrupted"),
    ],
)
@pytest.mark.real_executables
def test_a_failed_apply_names_its_cause(repository, before_apply, detail):
    repository.root("a", 'R "a" { input = 1 }')
    repository.apply()
    repository.edit("a/main.tf", "1", "2")
    program = " ".join(repository.terraform.program)
    wrapper = repository.terraform.folder / "racing" / "terraform"
    wrapper.parent.mkdir()
    step = before_apply.format(program=program)
    wrapper.write_text(f'#!/bin/sh\nif [ $1 = apply ]; then {step}; fi\nexec {program} "$@"\n')
    wrapper.chmod(0o755)
    done = repository.client(KL_IAC_BIN=str(wrapper)).attempt(
        "apply", "-recursive", "-auto-approve"
    )
    assert detail in done.out.rpartition("\nROOT ")[2]
    has_begun = detail != "the state is locked"
    assert ("more may have changed in 1 failed root" in done.out) == has_begun, done.out


@pytest.mark.costly
def test_a_root_without_a_preview_marks_only_the_readers_of_its_affected_outputs(repository):
    subnets = 'R "subnet" { count = 1 }\noutput "ids" { value = T.subnet[*].id }'
    repository.root("net", f'{subnets}\noutput "vpc" {{ value = "v" }}')
    repository.root(
        "db",
        'READ(net)\nR "db" { input = O.net.vpc }\nR "mount" { for_each = toset(O.net.ids) }\n'
        'output "host" { value = T.db.id }\noutput "mounts" { value = length(T.mount) }',
    )
    repository.root("app", 'READ(db)\nR "a" { input = O.db.host }')
    repository.root("backup", 'READ(db)\nR "a" { input = O.db.mounts }')
    repository.apply()
    repository.edit("net/main.tf", "count = 1", "count = 2")
    assert repository.plan().results == {
        "net": "changes",
        "db": "incomplete",
        "backup": "incomplete",
    }

"""Plans and applies of objects that another state uses, manages, imports or has received."""

import json
import shlex
import uuid
from dataclasses import replace

import pytest

from tests.support.network.gateway import running_gateway

pytestmark = pytest.mark.slow

DB = 'resource "terraform_data" "db" {}\n'
KEEP = 'resource "terraform_data" "keep" {}\noutput "k" { value = 1 }\n'
FORGET = "removed {\nfrom = terraform_data.db\nlifecycle { destroy = false }\n}\n"
MERGE = "-allow-removed"


def importing(identifier, name="db"):
    return (
        f'resource "terraform_data" "{name}" {{}}\n'
        f'import {{\nto = terraform_data.{name}\nid = "{identifier}"\n}}\n'
    )


def user(value, name="user", attribute="input"):
    return f'resource "terraform_data" "{name}" {{ {attribute} = {value} }}\n'


def ids(repository, name):
    """Return the ID of each managed object in a root's state."""
    done = repository.client(KL_STATE_URL=repository.url)
    document = json.loads(done("state", "pull", f"{repository.prefix}/{name}"))
    return {
        each["name"]: each["instances"][0]["attributes"]["id"]
        for each in document["resources"]
        if each["mode"] == "managed"
    }


def inside(repository, name, line, code=0):
    """Run kl in one root."""
    client = repository.client()
    done = replace(client, program=(client.program[0], f"-chdir={repository.top / name}")).attempt(
        *line.split()
    )
    assert done.exit_code == code, f"kl {line}\n{done.out}{done.err}"
    return done


def move(repository, source, target, address="terraform_data.db"):
    names = (
        "-state",
        f"{repository.prefix}/{source}",
        "-to-state",
        f"{repository.prefix}/{target}",
    )
    client = repository.client(KL_STATE_URL=repository.url)
    client("state", "mv", address, address, *names)


def start(repository, a="", b=""):
    """Apply the roots a and b, and return the ID of a's database."""
    repository.root("a", KEEP + DB + a)
    repository.root("b", KEEP + b)
    repository.apply()
    return ids(repository, "a")["db"]


@pytest.mark.costly
def test_a_plan_names_the_users_that_the_run_leaves_behind(repository):
    output = 'output "id" { value = terraform_data.db.id }\n'
    following = "READ(a)\n" + user("O.a.id", "follows") + user("O.a.id", "also", "triggers_replace")
    identifier = start(repository, output, following)
    repository.root(
        "b", KEEP + following + user(f'"{identifier}"') + user(f'"{identifier}"', "old")
    )
    repository.apply()

    repository.root("a", KEEP + output + user(2, "db", "triggers_replace"))
    repository.root("b", KEEP + following + user(f'"{identifier}"'))
    done = repository.plan("-summary plan.md")
    warning = f"the plan destroys objects that b (state {repository.prefix}/b) uses:"
    (line,) = [each for each in done.err.splitlines() if warning in each]
    assert line.startswith("kl: a: warning: ")
    assert "of terraform_data.user)" in line
    for name in ("follows", "also", "old", "terraform_remote_state"):
        assert name not in line
    assert warning in (repository.top / "plan.md").read_text()

    # Without the other root's plan, each of its users counts.
    for command in ("plan", "plan -changed", "plan -target terraform_data.db -allow-incomplete"):
        alone = inside(repository, "a", command)
        assert f"objects that the state {repository.prefix}/b uses" in alone.err
        assert "terraform_data.follows" in alone.err

    done = repository.apply(MERGE)
    assert done.results == {"a": "applied", "b": "applied"}
    assert line in done.err.splitlines()


@pytest.mark.costly
def test_a_user_counts_until_the_identifier_is_gone_from_its_attribute(repository):
    identifier = start(repository)
    repository.root("b", KEEP + user(f'{{ db = "{identifier}", size = 1 }}'))
    repository.apply()
    repository.root("a", KEEP)
    repository.edit("b/main.tf", "size = 1", "size = 2")
    assert "of terraform_data.user)" in repository.plan().err
    repository.edit("b/main.tf", identifier, "other")
    assert "of terraform_data.user)" not in repository.plan().err


@pytest.mark.costly
def test_an_updated_user_does_not_count_if_its_root_fails_elsewhere(repository):
    output = 'output "id" { value = terraform_data.db.id }\n'
    start(repository, output, "READ(a)\n" + user("O.a.id"))
    repository.root("a", KEEP + output + user(2, "db", "triggers_replace"))
    repository.write("b/new.tf", 'R "new" {\nprovisioner "local-exec" { command = "false" }\n}')
    done = repository.apply(code=1)
    assert done.results == {"a": "applied", "b": "failed"}
    assert "warning" not in done.err


@pytest.mark.costly
def test_an_earlier_import_with_a_short_id_still_counts(repository):
    repository.root("a", KEEP + importing(42))
    repository.root("b", KEEP + importing(42))
    repository.settle()
    repository.root("a", KEEP)
    assert "imports: terraform_data.db" in repository.apply(MERGE, 1).table["a"][1]


@pytest.mark.costly
def test_the_other_slices_of_a_state_are_searched(repository, backend):
    identifier = start(repository)
    state = f"{repository.prefix}/a"
    backend.server.call("create_slice", state=state, slice="db", writes=["terraform_data.db"])
    own = user("terraform_data.keep.id", "own")
    repository.root("a", KEEP + own + user(f'"{identifier}"'), repository.address("a?slice=rest"))
    repository.root("c", DB, repository.address("a?slice=db"))
    repository.apply()
    repository.root("c", "", repository.address("a?slice=db"))
    repository.edit("a/main.tf", '"keep" {}', '"keep" { triggers_replace = 1 }')
    assert "of terraform_data.user)" in repository.plan("-only c").err
    assert "of terraform_data.own)" not in inside(repository, "a", "plan").err


@pytest.mark.costly
@pytest.mark.parametrize("importer", ["first", "second", "unrelated"])
def test_an_object_that_another_root_imports_is_not_destroyed(repository, importer):
    a, b = {"first": ("READ(b)\n", ""), "second": ("", "READ(a)\n"), "unrelated": ("", "")}[
        importer
    ]
    identifier = start(repository, a, b)
    repository.root("a", KEEP + a)
    repository.root("b", KEEP + b + importing(identifier))
    done = repository.plan("-out review.json")
    assert f"objects that b (state {repository.prefix}/b) imports: terraform_data.db" in done.err

    done = repository.kl("apply -recursive review.json", 1)
    assert done.results["a"] == "stopped"
    assert "add a removed block" in done.table["a"][1]
    assert ids(repository, "a")["db"] == identifier

    repository.root("a", KEEP + a + FORGET)
    assert "destroys" not in repository.apply(MERGE).err
    assert "db" not in ids(repository, "a")
    assert ids(repository, "b")["db"] == identifier


@pytest.mark.costly
def test_an_import_that_only_the_plan_shows_counts(repository):
    """Since Terraform 1.16, a downloaded module may have the block. Here a wrapper writes it."""
    identifier = start(repository)
    repository.root("a", KEEP)
    repository.root("b", KEEP + DB)
    wrapper = repository.terraform.folder / "wrapper"
    block = shlex.quote(importing(identifier).removeprefix(DB))
    wrapper.write_text(
        f'#!/bin/sh\ngrep -qs \'"db"\' main.tf && [ "$1" = plan ] && echo {block} > import.tf\n'
        f'exec {shlex.join(repository.terraform.program)} "$@"\n'
    )
    wrapper.chmod(0o755)
    done = repository.client(KL_IAC_BIN=str(wrapper)).attempt("plan", "-recursive")
    assert f"objects that b (state {repository.prefix}/b) imports: terraform_data.db" in done.err


@pytest.mark.costly
def test_roots_that_import_other_objects_than_they_destroy_are_applied(repository):
    start(repository, b="READ(a)\n" + DB)
    repository.root("a", KEEP + importing(uuid.uuid4(), "new"))
    repository.root("b", KEEP + "READ(a)\n" + importing(uuid.uuid4(), "new"))
    done = repository.apply(MERGE)
    assert done.results == {"a": "applied", "b": "applied"}
    assert done.runs["b"].count("apply") == 1
    assert ids(repository, "a").keys() == ids(repository, "b").keys() == {"keep", "new"}


@pytest.mark.costly
def test_an_import_is_previewed_and_stops_the_destruction_if_that_fails(repository):
    identifier = start(repository, b="READ(a)\n")
    repository.root("a", KEEP + f'output "id" {{ value = "{identifier}" }}')
    repository.root("b", KEEP + "READ(a)\n" + importing("${O.a.id}"))
    assert "imports: terraform_data.db" in repository.apply(MERGE, 1).table["a"][1]
    assert "imports of b are not planned" in repository.plan("-only a").err

    repository.write("b/broken.tf", user("var.undeclared"))
    done = repository.apply(MERGE, 1)
    assert done.results == {"a": "stopped", "b": "not run"}
    assert "may import" in done.table["a"][1]
    assert repository.apply(f"{MERGE} -ignore-other-states", 1).results["a"] == "applied"


@pytest.mark.costly
def test_no_apply_without_a_prompt_destroys_what_another_state_manages(repository):
    identifier = start(repository)
    repository.root("b", KEEP + importing(identifier))
    repository.apply()
    repository.root("a", KEEP)
    inside(repository, "a", "plan -out plain.plan")
    inside(repository, "a", "plan -changed -allow-removed -out scoped.plan")
    for command in (
        "apply -auto-approve",
        "apply -auto-approve -destroy",
        "apply -auto-approve -changed -allow-removed",
        "apply -auto-approve -target terraform_data.db",
        "apply plain.plan",
        "apply scoped.plan",
    ):
        done = inside(repository, "a", command, 1)
        assert f"the state {repository.prefix}/b also manages: terraform_data.db" in done.err
        assert "-ignore-other-states" in done.err
        assert ids(repository, "a")["db"] == identifier

    done = repository.kl(f"apply -recursive -changed {MERGE}", 1, answers="no\n")
    assert done.out.index("also manages") < done.out.index("Do you want")
    inside(repository, "a", "apply -auto-approve -ignore-other-states")
    assert "db" not in ids(repository, "a")


@pytest.mark.costly
def test_a_moved_object_waits_for_its_block(repository):
    identifier = start(repository)
    move(repository, "a", "b")
    done = repository.apply(MERGE, 1)
    assert done.results == {"a": "stopped", "b": "stopped"}
    assert f"moved to b (state {repository.prefix}/b)" in done.table["a"][1]
    assert f"moved here from a (state {repository.prefix}/a)" in done.table["b"][1]

    # The plan of a pull request that is not merged yet must not end the protection.
    repository.root("a", KEEP)
    repository.root("b", KEEP + DB)
    assert repository.plan().table == {}
    repository.root("a", KEEP + DB)
    repository.root("b", KEEP)
    assert repository.apply(MERGE, 1).results == {"a": "stopped", "b": "stopped"}
    assert "db" not in ids(repository, "a")
    assert ids(repository, "b")["db"] == identifier

    repository.root("a", KEEP)
    repository.root("b", KEEP + DB)
    repository.plan()
    assert repository.apply(MERGE).table == {}
    # Now both addresses are ordinary ones again, and the summary suggests a move.
    repository.root("a", KEEP + DB)
    repository.root("b", KEEP)
    repository.plan("-summary plan.md")
    assert "creates: terraform_data.db in a; to move" in (repository.top / "plan.md").read_text()
    assert repository.apply(MERGE).results == {"a": "applied", "b": "applied"}


@pytest.mark.costly
def test_a_partial_apply_does_not_settle_a_move(repository):
    start(repository)
    move(repository, "a", "b")
    inside(repository, "a", "apply -auto-approve -target terraform_data.keep")
    inside(repository, "a", "apply -auto-approve -destroy")
    assert "were moved to" in inside(repository, "a", "apply -auto-approve", 1).err


@pytest.mark.costly
def test_only_a_plan_that_destroys_searches_and_a_failed_search_stops_the_apply(repository):
    start(repository)
    with running_gateway(repository.url) as gateway:
        repository.url = gateway.url
        gateway.refused = "/v1/call/object_users"
        repository.root("a", KEEP + DB + user(1))
        assert repository.apply("-only a -lock=false").results == {"a": "applied"}
        assert gateway.refused not in dict(gateway.requests)

        repository.root("a", KEEP + DB)
        done = repository.apply(f"-only a -lock=false {MERGE}", 1)
        assert done.results == {"a": "stopped"}
        assert "the search for other states that manage them failed" in done.table["a"][1]


@pytest.mark.costly
def test_a_moved_object_is_not_added_again_in_another_form(repository):
    identifier = start(repository)
    move(repository, "a", "b")
    renamed = "moved {\nfrom = terraform_data.db\nto = terraform_data.new\n}\n" + user(1, "new")
    for text in (user(1, "db", "count"), renamed, importing(identifier)):
        repository.root("a", KEEP + text)
        assert "were moved to" in repository.apply("-only a", 1).table["a"][1]


def test_an_imported_object_is_not_replaced_without_a_prompt(repository):
    identifier = start(repository)
    repository.root("b", KEEP + importing(identifier).replace("{}", "{ triggers_replace = 1 }"))
    assert "imports and then replaces" in repository.apply("", 1).table["b"][1]
    assert "imports and then replaces" in inside(repository, "b", "apply -auto-approve", 1).err
    assert "db" not in ids(repository, "b")


@pytest.mark.costly
def test_a_deposed_object_that_another_root_imports_is_not_destroyed(repository):
    identifier = start(repository, b="READ(a)\n")
    failing = 'provisioner "local-exec" { command = "exit 1" }\ntriggers_replace = 1'
    first = "lifecycle { create_before_destroy = true }"
    repository.root("a", KEEP + DB.replace("{}", f"{{\n{failing}\n{first}\n}}"))
    repository.apply("", 1)
    repository.root("a", KEEP + DB)
    repository.root("b", KEEP + "READ(a)\n" + importing(identifier))
    assert "imports: terraform_data.db" in repository.apply("", 1).table["a"][1]


@pytest.mark.costly
def test_a_plain_apply_stores_an_empty_plan_and_reads_a_pipe(repository, backend):
    condition = 'condition = fileexists("ok") && terraform_data.db.id != ""'
    check = f'check "c" {{\nassert {{\n{condition}\nerror_message = "m"\n}}\n}}\n'
    repository.write("a/ok", "")
    repository.root("b", KEEP + user(f'"{start(repository, check)}"'))
    repository.apply()
    (repository.top / "a/ok").unlink()
    done = inside(repository, "a", "apply -auto-approve")
    assert done.out.count("No changes.") == 1
    assert "Apply complete!" in done.out
    query = "select failing from kl.check_results where state_name = %(name)s || '/a'"
    assert backend.rows(query) == [(True,)]

    # A pipe can be read only once, although the plan and the apply may both need it.
    repository.root("a", KEEP + DB + 'variable "v" { default = 0 }\noutput "v" { value = var.v }')
    client = repository.client()
    piped = 'echo v=7 | "$@" -var-file=/dev/stdin'
    program = ("sh", "-c", piped, "sh", client.program[0], f"-chdir={repository.top}/a")
    assert "v = 7" in replace(client, program=program)("apply", "-auto-approve")


@pytest.mark.costly
@pytest.mark.parametrize("commands", [["apply -auto-approve"], ["plan -out p", "apply p"]])
def test_a_plain_apply_settles_a_move(repository, commands):
    start(repository)
    move(repository, "a", "b")
    for text in (KEEP + DB + user(1), KEEP):
        repository.root("b", text)
        for command in commands:
            inside(repository, "b", command)
    assert "db" not in ids(repository, "b")


@pytest.mark.costly
def test_an_import_is_previewed_through_other_roots_and_keeps_its_secret_key(repository):
    passing = 'READ(a)\noutput "ids" { value = O.a.ids }'
    each = 'resource "terraform_data" "db" { for_each = O.m.ids }\n'
    each += "import {\nfor_each = O.m.ids\nto = terraform_data.db[each.key]\nid = each.value\n}"
    ids_output = 'output "ids" {{\nvalue = {{ {} }}\nsensitive = true\n}}\n'
    repository.root("m", passing)
    identifier = start(repository, ids_output.format(""), "READ(m)\n" + each)
    repository.root("a", KEEP + ids_output.format(f'Hunter2Hunter2 = "{identifier}"'))
    for done in (repository.plan(), repository.apply(MERGE, 1)):
        assert 'imports: terraform_data.db (as terraform_data.db["***"])' in done.out + done.err
    assert done.results == {"a": "stopped", "m": "not run", "b": "not run"}


@pytest.mark.costly
def test_an_import_that_is_done_is_no_conflict_but_an_unreadable_one_stops_the_apply(repository):
    start(repository, b="READ(a)\n" + importing(uuid.uuid4()))
    assert "warning" not in inside(repository, "b", "apply -auto-approve").err
    repository.root("a", KEEP)
    repository.write("b/broken.tf", "import {")
    assert "may import" in repository.apply(MERGE, 1).table["a"][1]
    repository.write("b/broken.tf", user("var.undeclared"))
    done = repository.apply(MERGE, 1)
    assert done.results == {"a": "applied", "b": "failed"}
    assert done.runs["a"].count("plan") == 1


@pytest.mark.costly
def test_a_saved_plan_of_one_instance_settles_no_move(repository):
    repository.root("a", KEEP + user('toset(["p", "q"])', "db", "for_each"))
    repository.root("b", KEEP)
    repository.apply()
    move(repository, "a", "b", 'terraform_data.db["p"]')
    other = 'terraform_data.db["q"]'
    inside(repository, "a", f"plan -target={other} -replace={other} -out=p")
    inside(repository, "a", "apply p -ignore-other-states")
    assert "were moved to" in inside(repository, "a", "apply -auto-approve", 1).err


@pytest.mark.costly
def test_a_pending_import_in_a_cycle_stops_the_destruction(repository):
    each = 'resource "terraform_data" "db" { for_each = O.a.ids }\n'
    each += "import {\nfor_each = O.a.ids\nto = terraform_data.db[each.key]\nid = each.value\n}"
    identifier = start(repository, 'output "ids" { value = {} }', "READ(a)\n" + each)
    repository.root("a", KEEP + f'READ(b)\noutput "ids" {{ value = {{ k = "{identifier}" }} }}')
    assert "may import" in repository.apply(MERGE, 1).table["a"][1]
    assert ids(repository, "a")["db"] == identifier

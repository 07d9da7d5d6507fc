"""Seeded comparisons with plain Terraform, after changes that a plan without a refresh cannot see.

An edit adopts a manual change, or gives the provider another address. Plans that nobody applies and
nightly refreshes of the default branch come in between, and some edits are abandoned. In a
*cutover*, the new address is planned early, and plain Terraform then changes an object at the old.
"""

import copy
import os
import random
from contextlib import ExitStack

import pytest

from tests.support.clouds.rest_cloud import PROVIDER, running_rest_cloud
from tests.support.modules.loops import LOW_LIMITS
from tests.support.modules.scoped_plans import effects, is_native, run, saved_plan
from tests.support.teams.branches import Team

pytestmark = [pytest.mark.slow, pytest.mark.costly, pytest.mark.opentofu]

SEEDS = range(int(os.environ.get("KL_TEST_INSTANCE_SEEDS", "2")))
# The keys of each block. With LOW_LIMITS, the last one is small.
BLOCKS = {"literal": "abcdef", "computed": "abcdef", "small": "ab"}
BLOCK = """
resource "restapi_object" "%(name)s" {
  for_each          = %(entries)s
  path              = "/%(name)s"
  data              = jsonencode({ id = each.key, topic = each.value })
  ignore_changes_to = ["etag"]
}
"""
LISTED = '{ for key in fileset("%(name)s", "*") : key => file("%(name)s/${key}") }'
UNHASHED = '{ for k in fileset("literal", "*") : k => file("${yamldecode("computed")}/${k}") }'
ADDRESSES = ['${file("uri.txt")}', "${data.local_file.uri.content}"]
LOOKUP = 'data "local_file" "uri" { filename = join(".", ["uri", "txt"]) }\n'
UNAPPLIED = ["plan -changed", "plan -changed", "plan -changed -out=unapplied.log"]
EVENTS = ["adopt", "adopt", "adopt", "move", "move", "move back", "cutover", "edit"]


class World:
    """A root module, and several clouds of which its provider uses one."""

    def __init__(self, folder, backend, clouds, seed):
        self.chance, self.clouds = random.Random(seed), clouds
        text = PROVIDER % ADDRESSES[seed % 2] + (LOOKUP if seed % 2 else "")
        for name in BLOCKS:
            entries = UNHASHED if name == "computed" else LISTED % {"name": name}
            text += BLOCK % {"name": name, "entries": entries}
        for name, keys in BLOCKS.items():
            text += "".join(f"-- {name}/{key} --\nold\n" for key in keys)
        text += f"-- uri.txt --\n{clouds[0].url}"
        self.main = Team(folder, backend, text, providers=["restapi", "local"]).main

    def kl(self, line):
        print(line)
        return run(self.main.terraform, line, fault=LOW_LIMITS)

    def edit(self, event, token):
        """Commit the edit of an event, and make its manual change."""
        name = self.chance.choice(sorted(BLOCKS))
        path = f"{name}/{self.chance.choice(BLOCKS[name])}"
        print(event, path)
        url = (self.main.folder / "uri.txt").read_text()
        used = next(cloud for cloud in self.clouds if cloud.url == url.strip())
        earlier = [cloud for cloud in self.clouds if cloud.objects and cloud is not used]
        if event == "move":
            other = self.copy_objects(used)
            other.objects[f"/{path}"]["topic"] = token
            self.main.terraform.write(other.url, "uri.txt")
        elif event == "move back" and earlier:
            self.main.terraform.write(self.chance.choice(earlier).url, "uri.txt")
        elif event == "cutover":
            self.cut_over(used, path, token)
        else:
            self.main.terraform.write(token, path)
        if event == "adopt":
            used.objects[f"/{path}"]["topic"] = token
        self.main.shell(f"commit {token}")

    def copy_objects(self, source):
        """Copy the objects to an unused cloud, and return it."""
        other = next(cloud for cloud in self.clouds if not cloud.objects)
        other.objects = copy.deepcopy(source.objects)
        return other

    def cut_over(self, used, path, token):
        terraform, other = self.main.terraform, self.copy_objects(used)
        terraform.write(other.url, "uri.txt")
        self.kl("plan -changed -refresh")

        terraform.write(used.url, "uri.txt")
        terraform.write(token, path)
        terraform("apply", "-auto-approve")
        self.main.shell(f"commit before-{token}")
        self.kl("refresh")
        terraform.write(other.url, "uri.txt")

    def refresh_the_default_branch(self):
        self.main.shell("git checkout -q HEAD~1")
        self.kl("refresh")
        self.main.shell("git checkout -q main")

    def compare_and_apply(self):
        """Check a saved plan against Terraform's, and return the number of objects that it read."""
        terraform = self.main.terraform
        for cloud in self.clouds:
            cloud.take_reads()
        notices = self.kl("plan -changed -explain -out=plan.log").err
        reads = {path for cloud in self.clouds for path in cloud.take_reads()}
        assert is_native(notices)
        terraform("plan", "-out=full.log")
        ours, theirs = (effects(saved_plan(terraform, name)) for name in ("plan.log", "full.log"))
        assert _topics(ours) == _topics(theirs), notices
        self.kl("apply plan.log")
        return len(reads)


def _topics(changes):
    return {
        address: (change["actions"], change["before"]["data"], change["after"]["data"])
        for address, change in changes.items()
    }


@pytest.fixture
def clouds():
    with ExitStack() as stack:
        running = [stack.enter_context(running_rest_cloud()) for _ in range(4)]
        for cloud in running:
            cloud.has_etags = True
        yield running


@pytest.mark.parametrize("seed", SEEDS)
def test_each_plan_equals_that_of_terraform(folder, backend, clouds, seed):
    world = World(folder, backend, clouds, seed)
    chance, reads = world.chance, []
    for step, event in enumerate(chance.sample(EVENTS, len(EVENTS))):
        if chance.random() < 0.7:
            world.kl("refresh")
        world.edit(event, f"v{step}")
        is_abandoned = chance.random() < (0.7 if event == "adopt" else 0.2)
        # Only a refresh can tell kl of a manual change.
        if (is_abandoned and event == "adopt") or chance.random() < 0.3:
            world.kl("plan -changed -refresh")
        if chance.random() < 0.3:
            world.refresh_the_default_branch()
        if chance.random() < 0.8:
            world.kl(chance.choice(UNAPPLIED))
        if is_abandoned:
            world.main.shell("git revert --no-edit HEAD")
        reads.append(world.compare_and_apply())
    print(f"objects read: {reads}")
    assert min(reads) < sum(map(len, BLOCKS.values()))

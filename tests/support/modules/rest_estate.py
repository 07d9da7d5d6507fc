"""A root module whose data file feeds a large block of the restapi provider."""

import json

from tests.support.clouds.rest_cloud import PROVIDER
from tests.support.modules.scoped_plans import install_providers, run, write_version

KEYS = [f"r{number}" for number in range(20)]
REPOS = """
locals { repos = jsondecode(file("repos.json")) }
resource "restapi_object" "repo" {
  for_each = local.repos
  path     = "/repos"
  data     = jsonencode({ id = each.key, topic = each.value })
}
"""


class Estate:
    """A root module with a data file of 20 entries, all applied and read."""

    def __init__(self, terraform, cloud):
        self.terraform, self.cloud = terraform, cloud
        self.topics = dict.fromkeys(KEYS, "old")

    def create(self, text, *other_providers):
        install_providers(self.terraform, "restapi", *other_providers)
        self.terraform.write(PROVIDER % self.cloud.url, "provider.tf")
        self.edit()
        write_version(self.terraform, text, 1)
        self.terraform("init")
        self.terraform.apply()
        self.kl("plan -changed -refresh")

    def edit(self, **topics):
        self.topics = {key: topic for key, topic in (self.topics | topics).items() if topic}
        self.terraform.write(json.dumps(self.topics), "repos.json")

    def kl(self, line, code=0):
        """Run kl. Afterwards `reads` has the objects that it has read."""
        self.cloud.take_reads()
        done = run(self.terraform, line, code)
        self.reads = set(self.cloud.take_reads())
        return done

    def topic(self, key):
        return self.cloud.objects[f"/repos/{key}"]["topic"]

    def change_by_hand(self, key):
        self.cloud.objects[f"/repos/{key}"]["topic"] = "by hand"


def repos(*keys):
    return {f"/repos/{key}" for key in keys}

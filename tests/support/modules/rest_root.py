"""A root module with one large block of the restapi provider."""

import json

from tests.support.clouds.rest_cloud import PROVIDER
from tests.support.modules.scoped_plans import install_providers

_CONFIGURATION = """
locals { topics = jsondecode(file("topics.json")) }
resource "restapi_object" "repo" {
  for_each = local.topics
  path     = "/repos"
  data     = jsonencode({ id = each.key, topic = each.value })
}
"""


def create(terraform, cloud, keys):
    """Apply the block with the keys r0, r1 and so on."""
    install_providers(terraform, "restapi")
    terraform.write(PROVIDER % cloud.url, "provider.tf")
    terraform.write(_CONFIGURATION)
    terraform.write(json.dumps({f"r{number}": "old" for number in range(keys)}), "topics.json")
    terraform("init")
    terraform.apply()


def set_topic(terraform, key, topic):
    path = terraform.folder / "topics.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {key: topic}))

"""The several spellings by which Azure and Google objects refer to each other."""

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state
from tests.support.states.readers import marks

pytestmark = pytest.mark.slow

UUID = "5b8e2a1c-7a0e-4c1d-9a55-1d2f3b4c5d6e"
SUBSCRIPTION = f"/subscriptions/{UUID}"
GROUP = f"{SUBSCRIPTION}/resourceGroups/Net"
NETWORK = f"{GROUP}/providers/Microsoft.Network/virtualNetworks/hub"
KEY_RESOURCE = f"{GROUP}/providers/Microsoft.KeyVault/vaults/acme/keys/disks"
ROLE = f"/providers/Microsoft.Authorization/roleDefinitions/{UUID}"
VAULT = "https://acme.vault.azure.net"
OLD, NEW = "0a" * 16, "1b" * 16
BY_ID, BY_NUMBER = "projects/acme-prod", "projects/123456789012"
POOL = "locations/global/workloadIdentityPools/ci"


def make(kind, mode="managed", /, **attributes):
    return resource("a", instance(attributes), type=kind, mode=mode)


PROJECT = make("google_project", id=BY_ID, project_id="acme-prod", number="123456789012")
OWNERS = [
    make(
        "azurerm_key_vault_key",
        id=f"{VAULT}/keys/disks/{NEW}",
        versionless_id=f"{VAULT}/keys/disks",
        resource_versionless_id=KEY_RESOURCE,
    ),
    make("azurerm_key_vault_secret", id=f"{VAULT}/secrets/db/{NEW}"),
    make(
        "azurerm_key_vault_certificate",
        id=f"{VAULT}/certificates/web/{NEW}",
        secret_id=f"{VAULT}/secrets/web/{NEW}",
    ),
    make(
        "azurerm_role_definition",
        id=f"{SUBSCRIPTION}{ROLE}|{SUBSCRIPTION}",
        role_definition_resource_id=f"{SUBSCRIPTION}{ROLE}",
    ),
    make("google_secret_manager_secret", id="projects/b/secrets/db", name="projects/2/secrets/db"),
    make("google_iam_workload_identity_pool", id=f"projects/b/{POOL}", name=f"projects/2/{POOL}"),
    make("google_pubsub_topic", id=f"{BY_ID}/topics/jobs", name="jobs"),
    make("google_cloud_tasks_queue", id=f"{BY_NUMBER}/locations/eu/queues/a"),
    make("google_folder", id="folders/987654321", name="folders/987654321"),
    PROJECT,
]
# The type of the object that each string refers to.
REFERENCES = {
    f"{VAULT}/keys/disks": "azurerm_key_vault_key",
    f"{VAULT}/keys/Disks/{OLD}": "azurerm_key_vault_key",
    f"{VAULT}/keys/disks/{NEW}": "azurerm_key_vault_key",
    KEY_RESOURCE: "azurerm_key_vault_key",
    f"@Microsoft.KeyVault(SecretUri={VAULT}/secrets/db/)": "azurerm_key_vault_secret",
    f"{VAULT}/secrets/web": "azurerm_key_vault_certificate",
    f"{SUBSCRIPTION}{ROLE}": "azurerm_role_definition",
    f"{SUBSCRIPTION.replace('5b', '6b')}{ROLE}": "azurerm_role_definition",
    ROLE: "azurerm_role_definition",
    "projects/2/secrets/db": "google_secret_manager_secret",
    "projects/2/secrets/db/versions/latest": "google_secret_manager_secret",
    f"principalSet://iam.googleapis.com/projects/2/{POOL}/*": "google_iam_workload_identity_pool",
    f"{BY_NUMBER}/topics/jobs": "google_pubsub_topic",
    f"{BY_ID}/locations/eu/queues/a": "google_cloud_tasks_queue",
    "folders/987654321": "google_folder",
    BY_ID: "google_project",
    BY_NUMBER: "google_project",
}
LOOKALIKES = [
    f"{VAULT}/keys/disks-2",
    f"{VAULT}/secrets/disks",
    "https://other.vault.azure.net/keys/disks",
    ROLE.replace("5b", "6b"),
    "projects/3/secrets/db",
    f"{BY_NUMBER}3/topics/jobs",
    f"{BY_ID}-2",
]


@pytest.fixture
def root(database):
    with database.connect("postgres") as conn:
        yield conn


def users(conn):
    query = "select used_address, relation, address, attribute from kl.object_users('owner')"
    return sorted(conn.execute(query))


def test_which_spellings_refer_to_an_object(database, root):
    put(database, "owner", state(1, *OWNERS))
    put(database, "user", state(1, make("thing", uses=[*REFERENCES], others=LOOKALIKES)))
    expected = sorted(
        (f"{kind}.a", "uses", "thing.a", f"uses[{no}]")
        for no, kind in enumerate(REFERENCES.values())
    )
    assert users(root) == expected
    while root.execute("select kl.fill_cache()").fetchone() != (0,):
        pass
    assert users(root) == expected
    everything = "select used_address, 'uses', address, attribute from kl.resource_references"
    assert sorted(root.execute(everything)) == expected


def test_an_object_with_several_spellings_is_one_duplicate(database, root):
    borrower = make("google_firebase_project", id="projects/acme-test")
    for name in ("owner", "twin"):
        put(database, name, state(1, *OWNERS, borrower))
    addresses = sorted(f"{owner['type']}.a" for owner in OWNERS)
    assert users(root) == [(address, "manages", address, None) for address in addresses]


def test_duplicates_may_spell_their_project_differently(database, root):
    put(database, "owner", state(1, PROJECT, make("google_pubsub_topic", id=f"{BY_ID}/topics/a")))
    put(database, "twin", state(1, make("google_pubsub_topic", id=f"{BY_NUMBER}/topics/a")))
    put(database, "other", state(1, make("google_pubsub_topic", id="projects/acme-test/topics/a")))
    pairs = root.execute("select state_name, other_state_name from kl.duplicate_resources")
    assert sorted(pairs) == [("owner", "twin"), ("twin", "owner")]


def test_an_azure_child_uses_its_parents(database, root):
    parents = make("azurerm_resource_group", id=GROUP), make("azurerm_virtual_network", id=NETWORK)
    children = [
        make("azurerm_subnet", id=f"{NETWORK.lower()}/subnets/a", virtual_network_name="hub"),
        make("azurerm_management_lock", id=f"{GROUP}/providers/Microsoft.A/locks/a", scope=GROUP),
        make("azurerm_virtual_network", id=NETWORK.replace("/Net/", "/Net2/")),
    ]
    put(database, "owner", state(1, *parents))
    put(database, "user", state(1, *children))
    assert users(root) == [
        ("azurerm_resource_group.a", "uses", "azurerm_management_lock.a", "scope"),
        ("azurerm_resource_group.a", "uses", "azurerm_subnet.a", "id"),
        ("azurerm_virtual_network.a", "uses", "azurerm_subnet.a", "id"),
    ]
    assert root.execute("select * from kl.object_users('user')").fetchall() == []


def test_a_data_source_gives_the_project_number_unless_it_is_masked(database, root):
    put(database, "owner", state(1, make("google_pubsub_topic", id=f"{BY_ID}/topics/jobs")))
    put(database, "user", state(1, make("thing", topic=f"{BY_NUMBER}/topics/jobs")))
    put(database, "lookup", state(1, PROJECT | {"mode": "data"}))
    assert users(root) == [("google_pubsub_topic.a", "uses", "thing.a", "topic")]
    masked = PROJECT["instances"][0] | {"sensitive_attributes": marks("number")}
    put(database, "lookup", state(2, PROJECT | {"mode": "data", "instances": [masked]}))
    assert users(root) == []

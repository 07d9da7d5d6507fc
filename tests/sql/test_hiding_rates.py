"""Nearly all tokens and generated secrets are hidden, although nothing marks or names them."""

import pytest

from tests.support.servers.writing import put
from tests.support.states.generated_secrets import GENERATED, TOKENS, document, is_shown, plant
from tests.support.states.masked_readers import rows

pytestmark = pytest.mark.variant


@pytest.mark.parametrize(
    ("formats", "rounds", "least_share"),
    [pytest.param(TOKENS, 1, 0.98, id="tokens"), pytest.param(GENERATED, 3, 0.93, id="generated")],
)
def test_the_share_of_hidden_secrets(database, formats, rounds, least_share):
    planted = plant(formats, seed=1, rounds=rounds)
    put(database, "s", document(planted))

    query = "select index_key, attributes from kl.resources"
    found = dict(rows(database, query, role="kl_query"))
    shown = [
        (name, place, secret)
        for position, (name, place, secret) in enumerate(planted)
        if is_shown(secret, found[position])
    ]
    assert 1 - len(shown) / len(planted) >= least_share, shown

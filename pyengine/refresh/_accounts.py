"""Notice that a provider has read another AWS account than the one that an object is in.

sql/functions/refresh/refuse_other_account.sql has the rule, and enforces it for the objects that
any client sends. This module names the accounts for the user, and covers what the database cannot:
a read that fails, and so sends no object, and a server of an earlier release.
"""

import re
from typing import Final

import msgspec
from msgspec import Raw

from pyengine.provider.errors import ProviderError
from pyengine.refresh.result import Result

WRONG_ACCOUNT: Final = "provider_wrong_account"

_IN_ARN: Final = re.compile(r'"arn:[^:]*:[^:]*:[^:]*:([0-9]{12}):')
# The plugin SDK and the plugin framework each print an identity in their own notation.
_IN_IDENTITY: Final = re.compile(r'"account_id":(?:cty\.StringVal\(|tftypes\.String<)"([0-9]{12})"')


def require_same_account(before: bytes, after: bytes) -> None:
    """Raise if the attribute `arn` names another account after a read than before it."""
    if before != after:
        _require_same(_account_in_arn(before), _account_in_arn(after))


def require_same_identity_account(refusal: ProviderError) -> None:
    """Raise if a read has failed because the object's identity would get another account.

    The provider then returns no object, so only its message has the two identities.
    """
    for diagnostic in refusal.diagnostics:
        if diagnostic.summary.startswith("Unexpected Identity Change"):
            stored, _, returned = str(diagnostic).partition("New Identity:")
            _require_same(_find(_IN_IDENTITY, stored), _find(_IN_IDENTITY, returned))


def has_wrong_account(result: Result) -> bool:
    """Return whether a refresh has read another account, so that none of its results counts."""
    return any(failure.code == WRONG_ACCOUNT for failure in result.failures)


def _require_same(stored: str | None, returned: str | None) -> None:
    if stored and returned and stored != returned:
        raise ProviderError(
            WRONG_ACCOUNT,
            f"the object is in account {stored}, but the provider has read account {returned}, so"
            " the refresh recorded no drift (check the credentials; with -all or -recursive, -only"
            " selects the states of one account. If they are right, see kl history: an earlier"
            " refresh may have stored another account's objects)",
        )


def _account_in_arn(attributes: bytes) -> str | None:
    by_name = msgspec.json.decode(attributes, type=dict[str, Raw] | None) or {}
    match = _IN_ARN.match(bytes(by_name.get("arn", b"")).decode())
    return match[1] if match else None


def _find(pattern: re.Pattern[str], text: str) -> str | None:
    match = pattern.search(text)
    return match[1] if match else None

"""Notice that a provider has read another AWS account or region than the one of an object.

sql/functions/refresh/refuse_other_account.sql has the rule, and enforces it for the objects that
any client sends. This module names the places for the user, and covers what the database cannot:
a read that fails, and so sends no object.
"""

import re
from typing import Final

import msgspec
from msgspec import Raw

from pyengine.errors import KilolockError
from pyengine.provider.errors import ProviderError
from pyengine.refresh.result import Message, Result

WRONG_ACCOUNT: Final = "provider_wrong_account"
# The code of a failure, by the reason for which kl.commit_refresh refuses a refresh.
_REFUSALS: Final = {"wrong_place": WRONG_ACCOUNT, "no_evidence": "provider_unconfigured"}

_IN_ARN: Final = re.compile(r'"arn:[^:]*:[^:]*:(?P<region>[^:]*):(?:(?P<account>[0-9]{12})|[^:]*):')
# The plugin SDK and the plugin framework each print an identity in their own notation.
_IN_IDENTITY: Final = re.compile(r'"account_id":(?:cty\.StringVal\(|tftypes\.String<)"([0-9]{12})"')


def require_same_account(before: bytes, after: bytes) -> None:
    """Raise if the attribute `arn` names another account or region after a read than before it."""
    if before != after and (stored := _match_arn(before)) and (returned := _match_arn(after)):
        for part in ("account", "region"):
            _require_same(part, stored[part], returned[part])


def require_same_identity_account(refusal: ProviderError) -> None:
    """Raise if a read has failed because the object's identity would get another account.

    The provider then returns no object, so only its message has the two identities.
    """
    for diagnostic in refusal.diagnostics:
        if diagnostic.summary.startswith("Unexpected Identity Change"):
            stored, _, returned = str(diagnostic).partition("New Identity:")
            _require_same("account", _find(_IN_IDENTITY, stored), _find(_IN_IDENTITY, returned))


def as_wrong_place(refusal: KilolockError) -> Message | None:
    """Return the failure for an error of kl.commit_refresh, if that is about the wrong place."""
    details = refusal.details
    code = _REFUSALS.get(details.get("reason", ""))
    if code is None:
        return None
    return Message(details["provider"] or "", details["address"], code, refusal.message)


def has_wrong_account(result: Result) -> bool:
    """Return whether a refresh has read the wrong place, so that none of its results counts."""
    return any(failure.code == WRONG_ACCOUNT for failure in result.failures)


def _require_same(part: str, stored: str | None, returned: str | None) -> None:
    if stored and returned and stored != returned:
        setting = "the credentials" if part == "account" else "the provider's region and AWS_REGION"
        raise ProviderError(
            WRONG_ACCOUNT,
            f"the object is in {part} {stored}, but the provider has read {part} {returned}, so"
            f" the refresh recorded no drift (check {setting}; with -all or -recursive, -only"
            f" selects the states of one {part}. If they are right, see kl history: an earlier"
            f" refresh may have stored another {part}'s objects)",
        )


def _match_arn(attributes: bytes) -> re.Match[str] | None:
    by_name = msgspec.json.decode(attributes, type=dict[str, Raw] | None) or {}
    return _IN_ARN.match(bytes(by_name.get("arn", b"")).decode())


def _find(pattern: re.Pattern[str], text: str) -> str | None:
    match = pattern.search(text)
    return match[1] if match else None

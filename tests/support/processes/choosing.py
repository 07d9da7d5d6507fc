"""Which of many cases the short tests have. The slow ones have all."""

from collections.abc import Mapping
from typing import Any

import pytest


def some(
    names: str | tuple[str, ...], cases: Mapping[str, Any], every: int
) -> pytest.MarkDecorator:
    """Return the cases as parameters. One out of so many is also in the short tests."""
    several = isinstance(names, tuple)
    return pytest.mark.parametrize(
        names,
        [
            pytest.param(
                *(case if several else (case,)), marks=[pytest.mark.slow] if number % every else []
            )
            for number, case in enumerate(cases.values())
        ],
        ids=cases,
    )

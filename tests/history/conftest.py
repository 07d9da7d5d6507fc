import pytest

from tests.support.states.histories import History


@pytest.fixture
def history(each_service):
    return History(each_service.backend())

"""Fixtures that pytest finds when this package is installed."""

from collections.abc import Iterator

import pytest

from carnax._blocking import Carnax
from carnax.testing import dev_server


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--carnax-program", default="carnax", metavar="PATH", help="the program that the fixture carnax_endpoint starts")


@pytest.fixture
def carnax_endpoint(pytestconfig: pytest.Config) -> Iterator[str]:
    """The URL of an empty `carnax dev` for this test. Clients without an endpoint use it, also those of modules."""
    with dev_server(pytestconfig.getoption("carnax_program")) as endpoint, pytest.MonkeyPatch.context() as patch:
        # For the processes that the test starts.
        patch.setenv("CARNAX_ENDPOINT", endpoint)
        patch.delenv("CARNAX_TOKEN", raising=False)
        patch.delenv("CARNAX_TOKEN_FILE", raising=False)
        yield endpoint


@pytest.fixture
def carnax_client(carnax_endpoint: str) -> Iterator[Carnax]:
    """A client of the server in `carnax_endpoint`."""
    with Carnax(carnax_endpoint) as client:
        yield client

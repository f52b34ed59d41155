"""Fixtures for pytest. Enable them in conftest.py: `pytest_plugins = ["ankylo.pytest_plugin"]`."""

from collections.abc import Iterator

import pytest

from ._blocking_client import Client
from .testing import Node, start_node


@pytest.fixture(scope="session")
def ankylo_node() -> Iterator[Node]:
    """The node that all tests share. Override this fixture to change its settings."""
    with start_node() as node:
        yield node


@pytest.fixture
def ankylo_url(ankylo_node: Node) -> str:
    """The URL of a node without keys, jobs or indexes."""
    ankylo_node.clear()
    return ankylo_node.url


@pytest.fixture
def ankylo_db(ankylo_node: Node, ankylo_url: str) -> Iterator[Client]:
    """A blocking client of a node without keys, jobs or indexes."""
    with Client(ankylo_url, token=ankylo_node.token) as db:
        yield db

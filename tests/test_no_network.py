"""The guard in conftest.py. The events are only announced: nothing is looked up or sent."""

import sys

import pytest


@pytest.mark.parametrize(
    "event", [("socket.getaddrinfo", "host.invalid", 443, 0, 0, 0), ("socket.connect", None, ("host.invalid", 443))]
)
def test_a_test_that_asks_for_another_machine_fails(event):
    with pytest.raises(pytest.fail.Exception, match="must not reach the network"):
        sys.audit(*event)

"""Tests against the cluster of `pintle dev`. See ../../testing.md."""

import os
import signal

from main import connect
from tenacity import Retrying, stop_after_delay, wait_fixed


def test_a_write_succeeds_after_the_loss_of_the_leader() -> None:
    client = connect()
    assert client.get("config/web/port")[0] == b"8080"

    os.kill(int(os.environ["PINTLE_LEADER_PID"]), signal.SIGKILL)
    for attempt in Retrying(stop=stop_after_delay(30), wait=wait_fixed(0.1)):
        with attempt:
            client.put("config/web/port", "9090")

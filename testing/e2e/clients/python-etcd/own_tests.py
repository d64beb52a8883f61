"""Runs the integration tests of python-etcd with a server program. They are a part of its package.

Usage: own_tests.py PROGRAM

The tests start clusters on fixed ports, so they need a network namespace of their own. Those of TLS
and auth are left out, since most of them fail with etcd 3.4 too.
"""

import importlib
import multiprocessing
import os
import shutil
import sys
import time
import types
import unittest
from typing import Any
from urllib.request import urlopen

# The tests import these packages, but those that run here do not use them.
for package, name in (("OpenSSL", "crypto"), ("nose", "tools"), ("nose.tools", "nottest")):
    sys.modules[package] = types.ModuleType(package)
    setattr(sys.modules[package], name, None)

helpers: Any = importlib.import_module("etcd.tests.integration.helpers")
test_simple: Any = importlib.import_module("etcd.tests.integration.test_simple")

START_TIMEOUT = 30

# Some tests fail if a process does not start within a second.
ATTEMPTS = 3


class Processes(helpers.EtcdProcessHelper):  # type: ignore[misc]
    """Waits for members where the original sleeps for two seconds."""

    def run(self, number: int = 1, proc_args: Any = None) -> None:
        super().run(number, [*(proc_args or [])])
        for slot in range(number):
            wait_until_healthy(f"http://127.0.0.1:{self.port_range_start + slot}/health")

    def kill_one(self, slot: int) -> None:
        directory, process = self.processes.pop(slot)
        process.kill()
        process.wait()
        shutil.rmtree(directory)


def wait_until_healthy(url: str) -> None:
    deadline = time.monotonic() + START_TIMEOUT
    while True:
        try:
            with urlopen(url, timeout=START_TIMEOUT):
                return
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.02)


def main() -> int:
    program = sys.argv[1]
    os.environ["ETCD_ENABLE_V2"] = "true"
    test_simple.EtcdIntegrationTest._get_exe = classmethod(lambda cls: program)
    test_simple.helpers = types.SimpleNamespace(EtcdProcessHelper=Processes)
    helpers.time = types.SimpleNamespace(sleep=lambda seconds: None)
    # The tests run local functions in other processes.
    multiprocessing.set_start_method("fork")
    # The tests use a name that Python 3.12 has removed.
    test_simple.EtcdIntegrationTest.assertEquals = unittest.TestCase.assertEqual
    names = [name for name in vars(test_simple) if name.startswith("Test")]
    for _ in range(ATTEMPTS):
        tests = unittest.defaultTestLoader.loadTestsFromNames(names, test_simple)
        result = unittest.TextTestRunner(verbosity=2).run(tests)
        failed = [test.id() for test, _ in result.failures + result.errors]
        if not failed:
            return 0
        names = [name.removeprefix(test_simple.__name__ + ".") for name in failed]
    return 1


sys.exit(main())

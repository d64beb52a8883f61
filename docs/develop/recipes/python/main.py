"""usage: main.py reload NAME | register NAME INSTANCE ADDRESS | discover NAME | lead NAME HOST"""

import os
import re
import sys
import time

import etcd3
from configuration import reload
from election import lead
from services import discover, register


def connect() -> etcd3.Etcd3Client:
    # The library takes one host and port, and joins them for gRPC. There, "ipv4:" starts a list.
    endpoints = re.sub("https?://", "", os.environ.get("ETCDCTL_ENDPOINTS", "127.0.0.1:2379"))
    host, port = f"ipv4:{endpoints}".rsplit(":", 1)
    options = {
        "grpc.lb_policy_name": "round_robin",
        "grpc.max_reconnect_backoff_ms": 2000,
        # Otherwise, reading a prefix fails above 4 MB.
        "grpc.max_receive_message_length": -1,
        # Pings detect a member that has died without closing its connections.
        "grpc.keepalive_time_ms": 10000,
        "grpc.http2.ping_timeout_ms": 3000,
        "grpc.http2.max_pings_without_data": 0,
    }
    files = {}
    if "ETCDCTL_CACERT" in os.environ:
        files["ca_cert"] = os.environ["ETCDCTL_CACERT"]
        files["cert_cert"] = os.environ["ETCDCTL_CERT"]
        files["cert_key"] = os.environ["ETCDCTL_KEY"]
        # gRPC expects one name in the certificates of all members. `pintle init` adds this one.
        options["grpc.ssl_target_name_override"] = "127.0.0.1"
    return etcd3.client(host, port, timeout=3, grpc_options=list(options.items()), **files)


def main() -> None:
    client = connect()
    while True:
        try:
            match sys.argv[1:]:
                case ["reload", name]:
                    reload(client, name)
                case ["register", name, instance, address]:
                    register(client, name, instance, address)
                case ["discover", name]:
                    discover(client, name)
                case ["lead", name, host]:
                    lead(client, name, host)
                case _:
                    sys.exit(__doc__)
        except Exception as error:
            print(f"starting again: {error!r}", file=sys.stderr)
        time.sleep(1)


if __name__ == "__main__":
    main()

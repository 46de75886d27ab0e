"""In a new network namespace: load nftables rules, and print which listener answers at each port.

Usage: port_walk.py RULES PORT...
"""

import json
import select
import socket
import subprocess
import sys

subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
subprocess.run(["/usr/sbin/nft", "--file", sys.argv[1]], check=True)
ports = [int(port) for port in sys.argv[2:]]
listeners = [socket.create_server(("127.0.0.1", port)) for port in ports]
listener_by_port = {}
for port in ports:
    with socket.socket() as client:
        if client.connect_ex(("127.0.0.1", port)) == 0:
            (listener,) = select.select(listeners, [], [], 60)[0]
            listener.accept()[0].close()
            listener_by_port[port] = listener.getsockname()[1]
print(json.dumps(listener_by_port))

#!/usr/bin/python3
"""Start the oned test double like the real oned: under systemd, configured by oned.conf."""
# ruff: noqa: PTH123, SIM115, UP031

import os
import re
import socket
import sys
import threading
import time

sys.path.insert(0, "/usr/lib/one/double")
CONF = re.sub(r"(?m)^\s*#.*$", "", open("/etc/one/oned.conf").read())


def conf_value(name, default):
    """Return a single-valued setting of oned.conf, or ``default`` if it is absent."""
    match = re.search(r'(?m)^\s*%s\s*=\s*"?([^"\s]+)' % name, CONF)
    return match[1] if match else default


def notify_when_listening(address, port):
    """Send READY=1 to systemd as soon as the port accepts connections."""
    notify_address = os.environ.get("NOTIFY_SOCKET")
    while notify_address:
        with socket.socket() as probe:
            if probe.connect_ex((address, port)) == 0:
                break
        time.sleep(0.05)
    if notify_address:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify_socket:
            notify_socket.connect(
                "\0" + notify_address[1:] if notify_address[0] == "@" else notify_address
            )
            notify_socket.sendall(b"READY=1")


def check_database():
    """Raise OSError if the MySQL server is unreachable; the real oned also fails then."""
    db_section = re.search(r"(?ms)^\s*DB\s*=\s*\[(.*?)\]", CONF)[1]
    db_settings = dict(re.findall(r'(\w+)\s*=\s*"?([^",\s]*)', db_section))
    if db_settings.get("BACKEND") == "mysql":
        port = int(db_settings.get("PORT") or 0) or 3306
        with socket.create_connection((db_settings.get("SERVER", "localhost"), port), timeout=10):
            pass


def main():
    """Check the database, then run the double with the settings of oned.conf."""
    address = conf_value("LISTEN_ADDRESS", "0.0.0.0")
    port = int(conf_value("PORT", "2633"))
    try:
        check_database()
    except OSError as error:
        sys.exit("oned: the database does not answer: %s" % error)
    probe_address = "127.0.0.1" if address == "0.0.0.0" else address
    threading.Thread(target=notify_when_listening, args=(probe_address, port), daemon=True).start()
    sys.argv[1:] = [
        "--auth-file",
        "/var/lib/one/.one/one_auth",
        "--auth-folder",
        "/var/lib/one/.one",
        "--address",
        address,
        "--port",
        str(port),
        "--state",
        "/var/lib/one/double.json",
        "--release",
        "@VERSION@",
        "--log",
        "/var/log/one/oned.log",
        *(
            "--authn",
            conf_value("AUTHN", ""),
            "--session",
            conf_value("SESSION_EXPIRATION_TIME", "0"),
        ),
        *("--drivers", "/var/lib/one/remotes/auth"),
    ]
    from oned.__main__ import main as double
    from oned.people import EXTRA_ONED_CONF

    EXTRA_ONED_CONF.append(["DEFAULT_AUTH", conf_value("DEFAULT_AUTH", "default")])
    return double()


if __name__ == "__main__":
    sys.exit(main())

"""Test the cloud's services as users reach them: over TLS, through nginx and b2ct-guard."""

from __future__ import annotations

import shlex
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from b2ct.maintain.site import RunningSite
from b2ct.model import ports
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.shared.node.user_text import printable
from b2ct.verify import clients


def unusable_services(running: RunningSite, front_end: str) -> list[str]:
    """Return a problem for each service that a user's client cannot use."""
    programs = {
        "XML-RPC": clients.XMLRPC,
        "the web interface": clients.FIREEDGE,
        "OneFlow": clients.ONEFLOW,
    }
    if running.site.opennebula.line.ruby_sunstone:
        programs["Sunstone"] = clients.SUNSTONE
    with ThreadPoolExecutor() as pool:
        failures = pool.map(partial(_client_error, running, front_end), programs.values())
    return [
        f"users cannot use {service}: {failure}"
        for service, failure in zip(programs, failures, strict=True)
        if failure
    ]


def _client_error(running: RunningSite, front_end: str, program: str) -> str:
    """Run a client program on the front-end; return its error, or "" if it succeeds.

    ``program`` is the Python source of a test client. Its arguments are the public URL, the address
    to connect to, and oneadmin's home directory.
    """
    names = running.targets[front_end].variables.get("opennebula_frontend_names", ())
    # The name need not resolve on the node, so the client connects to the loopback address.
    url = f"https://{next(iter(names), 'localhost')}:{ports.HTTPS_PORT}"
    command = shlex.join(["python3", "-c", program, url, "127.0.0.1", ONEADMIN_HOME])
    result = running.hosts.run(front_end, command)
    if result.code == 0:
        return ""
    return printable(result.reason.rpartition("\n")[2], 200) or "no answer"

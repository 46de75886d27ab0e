"""The life of a worker on a real hypervisor: as its organisation starts it, up to its removal."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable
from dataclasses import dataclass
from xml.etree import ElementTree

from tests.support.waiting import until

#: Run a command on a node as root, and return its output; an error if it fails.
Run = Callable[[str, str], str]
_KEY = "/root/.ssh/worker"
_SSH = (
    f"ssh -i {_KEY} -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null"
    " -o ConnectTimeout=20 -o LogLevel=ERROR"
)
#: Waits for ssh; each attempt has a few seconds.
_WAIT = "for i in $(seq 200); do if {} true; then exit; fi; sleep 2; done; exit 1"
#: Old enough for squid to keep it.
_SERVE = """
mkdir -p /srv/o; echo data >/srv/o/object; touch -d 2020-01-01 /srv/o/object
systemctl is-active -q objects || systemd-run --unit objects python3 -m http.server -d /srv/o 8000
"""
_START = """
import sys, xmlrpc.client
from xml.etree import ElementTree
login, context = sys.argv[1:]
name = login.partition(":")[0]
oned = xmlrpc.client.ServerProxy("http://127.0.0.1:2633/RPC2")
def call(method, *arguments):
    answer = getattr(oned, method)(login, *arguments)
    assert answer[0], answer[1]
    return answer[1]
pool = ElementTree.fromstring(call("one.templatepool.info", -2, -1, -1))
(template,) = (int(one.findtext("ID")) for one in pool if one.findtext("NAME") == name)
print(call("one.template.instantiate", template, "VMDIRAC3_1", False, context))
"""


@dataclass(frozen=True)
class Cloud:
    """Nodes of a site, by name. ``control1`` has OpenNebula and squid."""

    run: Run
    hypervisor: str
    server: str  #: has the object that a worker fetches
    domain: str
    proxy: str  #: the address of control1


def lives_and_goes(cloud: Cloud, login: str) -> dict[str, float]:
    """Start a worker as its user, let it fetch an object twice through squid, and switch it off.

    :param login: user and password; the template has the name of the user.
    :return: the seconds that the steps took.
    """
    run = cloud.run
    hypervisor = cloud.hypervisor
    run(hypervisor, f"[ -e {_KEY} ] || ssh-keygen -q -t ed25519 -N '' -f {_KEY}")
    key = run(hypervisor, f"cat {_KEY}.pub").strip()
    context = f'CONTEXT=[NETWORK="YES",SSH_PUBLIC_KEY="{key}"]'
    begun = time.monotonic()
    number = run("control1", shlex.join(["python3", "-c", _START, login, context])).strip()

    def machine() -> ElementTree.Element:
        shown = run("control1", f"sudo -iu oneadmin onevm show --xml {number}")
        return ElementTree.fromstring(shown)

    ssh = f"{_SSH} root@{machine().findtext('TEMPLATE/NIC/IP')}"
    run(hypervisor, _WAIT.format(ssh))
    times = {"ssh answers": time.monotonic() - begun}
    run(cloud.server, _SERVE)
    url = f"http://{cloud.server}.{cloud.domain}:8000/object"
    fetch = f"http_proxy=http://{cloud.proxy}:3128 wget -q -O - {url}"
    assert run(hypervisor, f"{ssh} '{fetch}; {fetch}'").split() == ["data", "data"]
    log = run("control1", f"grep {url} /var/log/squid/access.log").splitlines()
    result = log[-1].split()[3]
    assert "HIT/200" in result, log
    begun = time.monotonic()
    # ssh would wait for a machine that is off.
    run(hypervisor, f"{ssh} 'setsid sh -c \"sleep 2; poweroff -f\" >/dev/null 2>&1 </dev/null &'")
    until("it is gone", lambda: machine().findtext("STATE") == "6", pause_s=1)
    times["removed after it switched itself off"] = time.monotonic() - begun
    assert run(hypervisor, "virsh list --all --name").strip() == ""
    return times

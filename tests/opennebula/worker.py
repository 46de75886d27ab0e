"""Test a worker VM on a real hypervisor, from its start by its organisation to its removal."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable
from dataclasses import dataclass
from xml.etree import ElementTree

from tests.support.waiting import until

#: Runs a command on a node as root and returns its output; raises if the command fails.
RunOnNode = Callable[[str, str], str]
_SSH_KEY_FILE = "/root/.ssh/worker"
_SSH = (
    f"ssh -i {_SSH_KEY_FILE} -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null"
    " -o ConnectTimeout=20 -o LogLevel=ERROR"
)
#: Retries an ssh command until it works; each attempt takes a few seconds.
_WAIT_FOR_SSH = "for i in $(seq 200); do if {} true; then exit; fi; sleep 2; done; exit 1"
#: Serves a file over HTTP. Its modification time is old enough for squid to cache it.
_SERVE_OBJECT = """
mkdir -p /srv/o; echo data >/srv/o/object; touch -d 2020-01-01 /srv/o/object
systemctl is-active -q objects || systemd-run --unit objects python3 -m http.server -d /srv/o 8000
"""
_INSTANTIATE_SCRIPT = """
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
class WorkerSite:
    """The nodes of a site that the test uses, by name. ``control1`` runs OpenNebula and squid."""

    run: RunOnNode
    hypervisor: str
    server: str  #: serves the file that the worker fetches
    domain: str
    proxy: str  #: the address of control1


def check_worker_lifecycle(site: WorkerSite, login: str) -> dict[str, float]:
    """Start a worker, fetch a file twice through squid, power it off, and await its removal.

    :param login: user and password; the template has the name of the user.
    :return: the seconds that the steps took.
    """
    run = site.run
    hypervisor = site.hypervisor
    run(hypervisor, f"[ -e {_SSH_KEY_FILE} ] || ssh-keygen -q -t ed25519 -N '' -f {_SSH_KEY_FILE}")
    key = run(hypervisor, f"cat {_SSH_KEY_FILE}.pub").strip()
    context = f'CONTEXT=[NETWORK="YES",SSH_PUBLIC_KEY="{key}"]'
    started_at = time.monotonic()
    vm_id = run(
        "control1", shlex.join(["python3", "-c", _INSTANTIATE_SCRIPT, login, context])
    ).strip()

    def vm_xml() -> ElementTree.Element:
        xml = run("control1", f"sudo -iu oneadmin onevm show --xml {vm_id}")
        return ElementTree.fromstring(xml)

    ssh = f"{_SSH} root@{vm_xml().findtext('TEMPLATE/NIC/IP')}"
    run(hypervisor, _WAIT_FOR_SSH.format(ssh))
    durations = {"ssh answers": time.monotonic() - started_at}
    run(site.server, _SERVE_OBJECT)
    url = f"http://{site.server}.{site.domain}:8000/object"
    fetch = f"http_proxy=http://{site.proxy}:3128 wget -q -O - {url}"
    assert run(hypervisor, f"{ssh} '{fetch}; {fetch}'").split() == ["data", "data"]
    log = run("control1", f"grep {url} /var/log/squid/access.log").splitlines()
    squid_result = log[-1].split()[3]
    assert "HIT/200" in squid_result, log
    started_at = time.monotonic()
    # Power off in the background, or ssh would hang on the dead VM.
    run(hypervisor, f"{ssh} 'setsid sh -c \"sleep 2; poweroff -f\" >/dev/null 2>&1 </dev/null &'")
    until("it is gone", lambda: vm_xml().findtext("STATE") == "6", pause_s=1)
    durations["removed after it switched itself off"] = time.monotonic() - started_at
    assert run(hypervisor, "virsh list --all --name").strip() == ""
    return durations

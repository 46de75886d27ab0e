"""Make the same calls to the double of oned and to a running OpenNebula, and print what differs.

Usage: python -m tests.opennebula.compare ADDRESS LOGIN_FILE [AUTHORITY]

ADDRESS is such as http://127.0.0.1:2633/RPC2, AUTHORITY the certificate that signed that of https.

The running one needs the dummy drivers. Everything that the calls create there is removed again.
"""

from __future__ import annotations

import re
import ssl
import sys
import tempfile
import time
import xmlrpc.client
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from tests.support.doubles.oned import Oned

NAME = "compared"
PASSWORD = "compared-3f8a"
#: Seconds that the running one has for a step.
_LIMIT_S = 120
#: Elements whose numbers depend on what else there is, on the hardware, or on the time.
_NUMBERED = re.compile(
    r"(^|_)([UGHCO]?ID|UUID|IMAGES|SOURCE|HOSTNAME|TARGET|PATH|TOKEN_PASSWORD|SECURITY_GROUPS)$"
    r"|TIME$|^SEQ$|^LAST_POLL$"
)
#: Marks a single user or object in the numbers of ACL rules.
_ONE = 0x100000000
#: Attributes that the double leaves out on purpose: no client of b2ct or DIRAC reads them.
LEFT_OUT = re.compile(
    "/(MONITORING|AUTOMATIC_|VMID|HISTORY/TM_MAD|BACKUP(?!JOB/)|SNAPSHOTS|SECURITY_GROUP_RULE|HOST_SHARE"
    "|MODTIME|ACTION_ID|PLAN_ID|UUID|TM_MAD_SYSTEM|LOCK/)|/HOST/TEMPLATE/|/CONTEXT/ETH0_(?!IP$|MAC$|MASK$|GATEWAY$|DNS$)"
    "|/DISK/(ALLOW|CLONE_T|CLUSTER|DISK_|DRIVER|FORMAT|IMAGE_S|LN_T|PERSIST|READ|SAVE|SOURCE|TARG)"
)


class Calls:
    """Calls to one of the two, and what it answered."""

    def __init__(self, address: str, login: str, authority: str | None = None) -> None:
        context = ssl.create_default_context(cadata=authority) if authority else None
        # A new connection for each call: nginx closes those that wait for long.
        self._connect = partial(xmlrpc.client.ServerProxy, address, context=context)
        self._login = login
        self.answers: list[tuple[str, Any]] = []

    def __call__(self, method: str, *arguments: Any, login: str = "") -> Any:
        """Make a call and keep its answer, comparable."""
        value: Any
        try:
            good, value, *more = getattr(self._connect(), method)(login or self._login, *arguments)
            kept: Any = _plain(value) if good else f"refused, {more[0]}: {_text(value)}"
        except xmlrpc.client.Fault as fault:
            value = None
            kept = f"fault: {_text(fault.faultString)}"
        words = " ".join(_text(str(argument))[:60] for argument in arguments)
        self.answers.append((f"{method} {words}", kept))
        return value

    def vm(self, number: int, state: int) -> None:
        """Wait until a machine is in a lasting state, and keep its description."""
        lasting = {3: "3"}.get(state, "0")
        end = time.monotonic() + _LIMIT_S
        while True:
            one = ElementTree.fromstring(self("one.vm.info", number))
            if (one.findtext("STATE"), one.findtext("LCM_STATE")) == (str(state), lasting):
                return
            assert time.monotonic() < end, ElementTree.tostring(one, "unicode")
            self.answers.pop()
            time.sleep(0.1)


def _text(text: str) -> str:
    return re.sub(r"\d+", "N", text).strip()


def _plain(value: Any) -> Any:
    """Return the values of a description by their places."""
    if not str(value).startswith("<"):
        return type(value).__name__
    found: dict[str, list[str]] = {}

    def walk(one: ElementTree.Element, place: str) -> None:
        place = f"{place}/{one.tag}"
        for part in one:
            walk(part, place)
        if not len(one) and not LEFT_OUT.search(place):
            text = (one.text or "").strip()
            # Whether a time is set counts, not which it is.
            unset = text in ("", "0", "-1") and one.tag.endswith("TIME")
            masked = "N" if _NUMBERED.search(one.tag) and text and not unset else text
            found.setdefault(place, []).append(masked)

    root = ElementTree.fromstring(value)
    for one in list(root) if root.tag.endswith("_POOL") else ():
        # Others may use the running one, too.
        if not str(one.findtext("NAME")).startswith((NAME, "VMDIRAC3_")):
            root.remove(one)
    walk(root, "")
    return {place: sorted(texts) for place, texts in found.items()}


def play(call: Calls) -> None:
    """Do what b2ct, DIRAC and the hook of finished workers do, and what they may do wrong."""
    group = call("one.group.allocate", NAME)
    user = call("one.user.allocate", NAME, PASSWORD, "core", [group])
    login = f"{NAME}:{PASSWORD}"
    host = call("one.host.allocate", NAME, "dummy", "dummy", -1)
    disks = call("one.datastore.allocate", f'NAME="{NAME}"\nDS_MAD="dummy"\nTM_MAD="dummy"', -1)
    store = f'NAME="{NAME}-s"\nTYPE="SYSTEM_DS"\nTM_MAD="dummy"'
    machines = call("one.datastore.allocate", store, -1)
    image = call("one.image.allocate", f'NAME="{NAME}"\nTYPE="DATABLOCK"\nSIZE=100', disks, True)
    rules = 'RULE=[PROTOCOL="ALL",RULE_TYPE="outbound"]'
    guard = call("one.secgroup.allocate", f'NAME="{NAME}"\n{rules}')
    net = call(
        "one.vn.allocate",
        f'NAME="{NAME}"\nVN_MAD="dummy"\nBRIDGE="br0"\nSECURITY_GROUPS="{guard}"\n'
        'AR=[TYPE="IP4",IP="10.77.0.10",SIZE="3"]',
        -1,
    )
    template = call("one.template.allocate", _template())
    try:
        _ready(call, "one.host.info", host, "2")
        _ready(call, "one.image.info", image, "1")
        _machines(call, login, (user, group, image, net, template, host, guard))
    finally:
        for kind, number in (
            ("template", template), ("image", image), ("vn", net), ("secgroup", guard),
            ("user", user), ("group", group), ("host", host),
        ):  # fmt: skip
            call(f"one.{kind}.delete", number)
        end = time.monotonic() + _LIMIT_S
        # The image is removed by a driver.
        while "refused" in str(_deleted(call, disks)) and time.monotonic() < end:
            call.answers.pop()
            time.sleep(0.1)
        call("one.datastore.delete", machines)


def _deleted(call: Calls, store: int) -> Any:
    call("one.datastore.delete", store)
    return call.answers[-1][1]


def _template() -> str:
    return (
        f'NAME="{NAME}"\nCPU="1"\nMEMORY="128"\nSITE="x"\n'
        f'DISK=[IMAGE="{NAME}",IMAGE_UNAME="oneadmin"]\n'
        f'NIC=[NETWORK="{NAME}",NETWORK_UNAME="oneadmin"]\nCONTEXT=[NETWORK="YES"]\n'
        'SCHED_ACTION=[ACTION="terminate-hard",TIME="+86400"]'
    )


def _ready(call: Calls, method: str, number: int, state: str) -> None:
    """Wait until a driver has looked at something new."""
    end = time.monotonic() + _LIMIT_S
    while ElementTree.fromstring(call(method, number)).findtext("STATE") != state:
        assert time.monotonic() < end, f"{method} {number}: not in state {state}"
        call.answers.pop()
        time.sleep(0.1)


def _machines(call: Calls, login: str, numbers: tuple[int, ...]) -> None:
    user, group, image, net, template, host, guard = numbers
    start = "one.template.instantiate"
    own = 'CONTEXT=[NETWORK="YES",USERDATA="eA=="]'
    pools = (("imagepool", -2, 0, -1), ("templatepool", -2, 0, -1), ("vmpool", -2, 0, -1, -1))
    for pool, *arguments in pools:
        call(f"one.{pool}.info", *arguments, login=login)
    call(start, template, "VMDIRAC3_1", False, own, login=login)
    call("one.template.chown", template, -1, group)
    call("one.template.chmod", template, -1, -1, -1, 1, 0, 0, -1, -1, -1)
    call(start, template, "VMDIRAC3_1", False, own, login=login)
    # User #n, all templates, CREATE; image #n and security group #n, USE.
    call("one.acl.addrule", f"{_ONE | user:x}", "20400000000", "8")
    call("one.acl.addrule", f"{_ONE | user:x}", f"{0x8000000000 | _ONE | image:x}", "1")
    call("one.vn.chmod", net, *[-1] * 6, 1, 0, 0)
    call(start, template, "VMDIRAC3_1", False, own, login=login)
    call("one.acl.addrule", f"{_ONE | user:x}", f"{0x1000000000000 | _ONE | guard:x}", "1")
    for entry in ('"0,0",VMS="9",RAM="1"', '"0,99999",VMS="1"', '"99999",VMS="1"', '"0",VMS="-1"'):
        call("one.group.quota", group, f"VM=[CLUSTER_IDS={entry}]")
        call("one.group.info", group)
    call("one.group.quota", group, 'VM=[CPU="8.125",MEMORY="123456789"]')
    job = call("one.backupjob.allocate", f'NAME="{NAME}"\nPRIORITY="7"\nMODE="other"')
    for kind, number in (("group", group), ("user", user), ("image", image), ("backupjob", job)):
        call(f"one.{kind}.update", number, 'TWICE="1"\nTWICE="2"\nPRIORITY="8"', 1)
        call(f"one.{kind}.info", number)
    call("one.backupjob.priority", job, 9)
    call("one.backupjob.info", job)
    call("one.backupjob.delete", job)
    call("one.user.quota", user, 'VM=[VMS="1",CPU="1",MEMORY="-2"]')
    first = call(start, template, "VMDIRAC3_1", False, own, login=login)
    call(start, template, "VMDIRAC3_2", False, own, login=login)
    call("one.user.quota", user, f'NETWORK=[ID="{net}",LEASES="1"]')
    call("one.user.quota", user, 'VM=[VMS="2"]')
    call(start, template, "VMDIRAC3_2", False, own, login=login)
    call("one.user.quota", user, f'NETWORK=[ID="{net}",LEASES="0"]')
    call(start, template, "VMDIRAC3_2", False, own, login=login)
    call("one.vm.info", str(first), login=login)
    call.vm(first, 3)
    for pool, *arguments in pools:
        call(f"one.{pool}.info", *arguments, login=login)
    call("one.user.info", user)
    call("one.image.info", image)
    call("one.image.persistent", image, True)
    for kind, number in (("image", image), ("vn", net), ("host", host)):
        call(f"one.{kind}.delete", number)
    call("one.vm.action", "resume", first, login=login)
    call("one.vm.action", "explode", first, login=login)
    call("one.vm.action", "poweroff-hard", first, login=login)
    call.vm(first, 8)
    call("one.vmpool.info", -2, -1, -1, 8)
    call("one.vm.action", "poweroff", first)
    call("one.vm.lock", first, 1, False)
    call("one.vm.info", first)
    call("one.vm.action", "terminate", first, login=login)
    call("one.vm.unlock", first)
    call("one.vm.action", "resume", first)
    call.vm(first, 3)
    call("one.vm.action", "terminate", first)
    call.vm(first, 6)
    call("one.vm.action", "terminate", first)
    call("one.user.info", user)


def differences(address: str, login: str, authority: str | None = None) -> Iterator[str]:
    """Yield where the answers of a running OpenNebula differ from those of the double."""
    real = Calls(address, login, authority)
    play(real)
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "one_auth"
        file.write_text(f"{login}\n")
        with Oned(file) as double:
            made = Calls(double.endpoint, login)
            play(made)
    for (what, said), (_, simulated) in zip(real.answers, made.answers, strict=True):
        if isinstance(said, dict) and isinstance(simulated, dict):
            for place in sorted(said.keys() | simulated.keys()):
                if said.get(place) != simulated.get(place):
                    yield f"{what}: {place}: {said.get(place)}, simulated: {simulated.get(place)}"
        elif said != simulated:
            yield f"{what}: {said}, simulated: {simulated}"


if __name__ == "__main__":
    address, *files = sys.argv[1:]
    found = list(differences(address, *(Path(file).read_text().strip() for file in files)))
    print("\n".join(found) or "no differences")
    sys.exit(bool(found))

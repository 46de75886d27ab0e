"""Make the same calls to the oned test double and to a real oned, and print the differences.

Usage: python -m tests.opennebula.compare ADDRESS LOGIN_FILE [AUTHORITY]

ADDRESS is a URL such as http://127.0.0.1:2633/RPC2. For https, AUTHORITY is the CA certificate. The
real oned needs the dummy drivers. Everything that the calls create there is removed again.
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
#: How long the real oned may take for one step, in seconds.
_STEP_TIMEOUT_S = 120
#: XML elements whose values depend on other objects, on the hardware, or on the time.
_VARYING_TAGS = re.compile(
    r"(^|_)([UGHCO]?ID|UUID|IMAGES|SOURCE|HOSTNAME|TARGET|PATH|TOKEN_PASSWORD|SECURITY_GROUPS)$"
    r"|TIME$|^SEQ$|^LAST_POLL$"
)
#: In the bit fields of an ACL rule, marks the ID of a single user or object.
_ACL_SINGLE_ID = 0x100000000
#: Attributes that the double leaves out on purpose: no client of b2ct or DIRAC reads them.
LEFT_OUT = re.compile(
    "/(MONITORING|AUTOMATIC_|VMID|HISTORY/TM_MAD|BACKUP(?!JOB/)|SNAPSHOTS|SECURITY_GROUP_RULE|HOST_SHARE"
    "|MODTIME|ACTION_ID|PLAN_ID|UUID|TM_MAD_SYSTEM|LOCK/)|/HOST/TEMPLATE/|/CONTEXT/ETH0_(?!IP$|MAC$|MASK$|GATEWAY$|DNS$)"
    "|/DISK/(ALLOW|CLONE_T|CLUSTER|DISK_|DRIVER|FORMAT|IMAGE_S|LN_T|PERSIST|READ|SAVE|SOURCE|TARG)"
)


class CallRecorder:
    """An XML-RPC client for the real oned or the double, which records every response."""

    def __init__(self, address: str, login: str, ca_certificate: str | None = None) -> None:
        context = ssl.create_default_context(cadata=ca_certificate) if ca_certificate else None
        # A new connection for each call, because nginx closes idle connections.
        self._connect = partial(xmlrpc.client.ServerProxy, address, context=context)
        self._login = login
        self.responses: list[tuple[str, Any]] = []

    def __call__(self, method: str, *arguments: Any, login: str = "") -> Any:
        """Make a call, record its response in comparable form, and return the raw value."""
        value: Any
        try:
            succeeded, value, *error_details = getattr(self._connect(), method)(
                login or self._login, *arguments
            )
            comparable: Any = (
                _comparable(value)
                if succeeded
                else f"refused, {error_details[0]}: {_mask_numbers(value)}"
            )
        except xmlrpc.client.Fault as fault:
            value = None
            comparable = f"fault: {_mask_numbers(fault.faultString)}"
        argument_summary = " ".join(_mask_numbers(str(argument))[:60] for argument in arguments)
        self.responses.append((f"{method} {argument_summary}", comparable))
        return value

    def wait_for_vm(self, vm_id: int, state: int) -> None:
        """Wait until a VM has this STATE and is stable, and record only the last response.

        An ACTIVE VM (state 3) is stable in LCM state 3, RUNNING. In other states, LCM_STATE is 0.
        """
        lcm_state = {3: "3"}.get(state, "0")
        deadline = time.monotonic() + _STEP_TIMEOUT_S
        while True:
            vm = ElementTree.fromstring(self("one.vm.info", vm_id))
            if (vm.findtext("STATE"), vm.findtext("LCM_STATE")) == (str(state), lcm_state):
                return
            assert time.monotonic() < deadline, ElementTree.tostring(vm, "unicode")
            self.responses.pop()
            time.sleep(0.1)


def _mask_numbers(text: str) -> str:
    return re.sub(r"\d+", "N", text).strip()


def _comparable(value: Any) -> Any:
    """Reduce a response to what must be equal between the real oned and the test double.

    For XML, that is the sorted texts of each element path, with IDs, times and other varying values
    masked as ``N``. For any other value, it is the name of its type.
    """
    if not str(value).startswith("<"):
        return type(value).__name__
    values_by_path: dict[str, list[str]] = {}

    def walk(element: ElementTree.Element, path: str) -> None:
        """Add the masked text of each leaf below ``element`` to ``values_by_path``."""
        path = f"{path}/{element.tag}"
        for child in element:
            walk(child, path)
        if not len(element) and not LEFT_OUT.search(path):
            text = (element.text or "").strip()
            # Compare only whether a time is set, not its value.
            unset = text in ("", "0", "-1") and element.tag.endswith("TIME")
            masked = "N" if _VARYING_TAGS.search(element.tag) and text and not unset else text
            values_by_path.setdefault(path, []).append(masked)

    root = ElementTree.fromstring(value)
    for pool_entry in list(root) if root.tag.endswith("_POOL") else ():
        # The real oned may also hold other people's objects.
        if not str(pool_entry.findtext("NAME")).startswith((NAME, "VMDIRAC3_")):
            root.remove(pool_entry)
    walk(root, "")
    return {path: sorted(texts) for path, texts in values_by_path.items()}


def run_scenario(call: CallRecorder) -> None:
    """Make the calls of b2ct, DIRAC and the finished-worker hook, including invalid ones."""
    group = call("one.group.allocate", NAME)
    user = call("one.user.allocate", NAME, PASSWORD, "core", [group])
    login = f"{NAME}:{PASSWORD}"
    host = call("one.host.allocate", NAME, "dummy", "dummy", -1)
    image_datastore = call(
        "one.datastore.allocate", f'NAME="{NAME}"\nDS_MAD="dummy"\nTM_MAD="dummy"', -1
    )
    datastore_template = f'NAME="{NAME}-s"\nTYPE="SYSTEM_DS"\nTM_MAD="dummy"'
    system_datastore = call("one.datastore.allocate", datastore_template, -1)
    image = call(
        "one.image.allocate", f'NAME="{NAME}"\nTYPE="DATABLOCK"\nSIZE=100', image_datastore, True
    )
    rules = 'RULE=[PROTOCOL="ALL",RULE_TYPE="outbound"]'
    security_group = call("one.secgroup.allocate", f'NAME="{NAME}"\n{rules}')
    net = call(
        "one.vn.allocate",
        f'NAME="{NAME}"\nVN_MAD="dummy"\nBRIDGE="br0"\nSECURITY_GROUPS="{security_group}"\n'
        'AR=[TYPE="IP4",IP="10.77.0.10",SIZE="3"]',
        -1,
    )
    template = call("one.template.allocate", _vm_template())
    try:
        _wait_for_state(call, "one.host.info", host, "2")
        _wait_for_state(call, "one.image.info", image, "1")
        _exercise_vm_calls(call, login, (user, group, image, net, template, host, security_group))
    finally:
        for kind, object_id in (
            ("template", template), ("image", image), ("vn", net), ("secgroup", security_group),
            ("user", user), ("group", group), ("host", host),
        ):  # fmt: skip
            call(f"one.{kind}.delete", object_id)
        deadline = time.monotonic() + _STEP_TIMEOUT_S
        # A driver removes the image in the background; until then the deletion is refused.
        while (
            "refused" in str(_try_delete_datastore(call, image_datastore))
            and time.monotonic() < deadline
        ):
            call.responses.pop()
            time.sleep(0.1)
        call("one.datastore.delete", system_datastore)


def _try_delete_datastore(call: CallRecorder, datastore_id: int) -> Any:
    """Try to delete a datastore, and return the recorded response."""
    call("one.datastore.delete", datastore_id)
    return call.responses[-1][1]


def _vm_template() -> str:
    return (
        f'NAME="{NAME}"\nCPU="1"\nMEMORY="128"\nSITE="x"\n'
        f'DISK=[IMAGE="{NAME}",IMAGE_UNAME="oneadmin"]\n'
        f'NIC=[NETWORK="{NAME}",NETWORK_UNAME="oneadmin"]\nCONTEXT=[NETWORK="YES"]\n'
        'SCHED_ACTION=[ACTION="terminate-hard",TIME="+86400"]'
    )


def _wait_for_state(call: CallRecorder, method: str, object_id: int, state: str) -> None:
    """Poll a new object until it has this ``state``, and record only the last response."""
    deadline = time.monotonic() + _STEP_TIMEOUT_S
    while ElementTree.fromstring(call(method, object_id)).findtext("STATE") != state:
        assert time.monotonic() < deadline, f"{method} {object_id}: not in state {state}"
        call.responses.pop()
        time.sleep(0.1)


def _exercise_vm_calls(call: CallRecorder, login: str, object_ids: tuple[int, ...]) -> None:
    """Make the calls about permissions, quotas, backup jobs and the life cycle of a VM.

    Many calls are meant to be refused: the responses are only recorded, for later comparison. The
    VM states are 3 for ACTIVE, 6 for DONE and 8 for POWEROFF.
    """
    user, group, image, net, template, host, security_group = object_ids
    instantiate = "one.template.instantiate"
    context = 'CONTEXT=[NETWORK="YES",USERDATA="eA=="]'
    pools = (("imagepool", -2, 0, -1), ("templatepool", -2, 0, -1), ("vmpool", -2, 0, -1, -1))
    for pool, *arguments in pools:
        call(f"one.{pool}.info", *arguments, login=login)
    call(instantiate, template, "VMDIRAC3_1", False, context, login=login)
    call("one.template.chown", template, -1, group)
    call("one.template.chmod", template, -1, -1, -1, 1, 0, 0, -1, -1, -1)
    call(instantiate, template, "VMDIRAC3_1", False, context, login=login)
    # User #n, all templates, CREATE; image #n and security group #n, USE.
    call("one.acl.addrule", f"{_ACL_SINGLE_ID | user:x}", "20400000000", "8")
    call(
        "one.acl.addrule",
        f"{_ACL_SINGLE_ID | user:x}",
        f"{0x8000000000 | _ACL_SINGLE_ID | image:x}",
        "1",
    )
    call("one.vn.chmod", net, *[-1] * 6, 1, 0, 0)
    call(instantiate, template, "VMDIRAC3_1", False, context, login=login)
    call(
        "one.acl.addrule",
        f"{_ACL_SINGLE_ID | user:x}",
        f"{0x1000000000000 | _ACL_SINGLE_ID | security_group:x}",
        "1",
    )
    for cluster_quota in (
        '"0,0",VMS="9",RAM="1"',
        '"0,99999",VMS="1"',
        '"99999",VMS="1"',
        '"0",VMS="-1"',
    ):
        call("one.group.quota", group, f"VM=[CLUSTER_IDS={cluster_quota}]")
        call("one.group.info", group)
    call("one.group.quota", group, 'VM=[CPU="8.125",MEMORY="123456789"]')
    job = call("one.backupjob.allocate", f'NAME="{NAME}"\nPRIORITY="7"\nMODE="other"')
    for kind, object_id in (("group", group), ("user", user), ("image", image), ("backupjob", job)):
        call(f"one.{kind}.update", object_id, 'TWICE="1"\nTWICE="2"\nPRIORITY="8"', 1)
        call(f"one.{kind}.info", object_id)
    call("one.backupjob.priority", job, 9)
    call("one.backupjob.info", job)
    call("one.backupjob.delete", job)
    call("one.user.quota", user, 'VM=[VMS="1",CPU="1",MEMORY="-2"]')
    vm_id = call(instantiate, template, "VMDIRAC3_1", False, context, login=login)
    call(instantiate, template, "VMDIRAC3_2", False, context, login=login)
    call("one.user.quota", user, f'NETWORK=[ID="{net}",LEASES="1"]')
    call("one.user.quota", user, 'VM=[VMS="2"]')
    call(instantiate, template, "VMDIRAC3_2", False, context, login=login)
    call("one.user.quota", user, f'NETWORK=[ID="{net}",LEASES="0"]')
    call(instantiate, template, "VMDIRAC3_2", False, context, login=login)
    call("one.vm.info", str(vm_id), login=login)
    call.wait_for_vm(vm_id, 3)
    for pool, *arguments in pools:
        call(f"one.{pool}.info", *arguments, login=login)
    call("one.user.info", user)
    call("one.image.info", image)
    call("one.image.persistent", image, True)
    for kind, object_id in (("image", image), ("vn", net), ("host", host)):
        call(f"one.{kind}.delete", object_id)
    call("one.vm.action", "resume", vm_id, login=login)
    call("one.vm.action", "explode", vm_id, login=login)
    call("one.vm.action", "poweroff-hard", vm_id, login=login)
    call.wait_for_vm(vm_id, 8)
    call("one.vmpool.info", -2, -1, -1, 8)
    call("one.vm.action", "poweroff", vm_id)
    call("one.vm.lock", vm_id, 1, False)
    call("one.vm.info", vm_id)
    call("one.vm.action", "terminate", vm_id, login=login)
    call("one.vm.unlock", vm_id)
    call("one.vm.action", "resume", vm_id)
    call.wait_for_vm(vm_id, 3)
    call("one.vm.action", "terminate", vm_id)
    call.wait_for_vm(vm_id, 6)
    call("one.vm.action", "terminate", vm_id)
    call("one.user.info", user)


def differences(address: str, login: str, ca_certificate: str | None = None) -> Iterator[str]:
    """Yield a line for each difference between the responses of oned and the double."""
    real_calls = CallRecorder(address, login, ca_certificate)
    run_scenario(real_calls)
    with tempfile.TemporaryDirectory() as folder:
        auth_file = Path(folder) / "one_auth"
        auth_file.write_text(f"{login}\n")
        with Oned(auth_file) as double:
            double_calls = CallRecorder(double.endpoint, login)
            run_scenario(double_calls)
    for (request, actual), (_, simulated) in zip(
        real_calls.responses, double_calls.responses, strict=True
    ):
        if isinstance(actual, dict) and isinstance(simulated, dict):
            for path in sorted(actual.keys() | simulated.keys()):
                if actual.get(path) != simulated.get(path):
                    yield f"{request}: {path}: {actual.get(path)}, simulated: {simulated.get(path)}"
        elif actual != simulated:
            yield f"{request}: {actual}, simulated: {simulated}"


if __name__ == "__main__":
    address, *files = sys.argv[1:]
    difference_lines = list(
        differences(address, *(Path(file).read_text().strip() for file in files))
    )
    print("\n".join(difference_lines) or "no differences")
    sys.exit(bool(difference_lines))

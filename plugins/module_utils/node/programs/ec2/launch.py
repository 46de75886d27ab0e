"""The EC2 action RunInstances.

A VM's name contains the hash of its client token, so oned stores VM and token atomically.
"""

import base64
import hashlib
import json
import re
import socket
import time
import uuid
from pathlib import Path

from ... import vms as vm
from ...client import LostError, RefusedError
from ...user_text import merged_vector, number_of, text_of, write_template
from ...vms import Vm
from .account import ATTRIBUTE, OVERDUE_S, SETTLE_S, Account, decode_metadata, encode_metadata
from .catalogue import images, instance_type
from .errors import Ec2Error, invalid_parameter
from .filters import initial_tags, select_by_key
from .instances import instance_description, reservation, terminate
from .key_pairs import read_key_pairs
from .wire import Values

#: A client token is remembered while its VM exists, and at least this long after the launch.
TOKEN_LIFETIME_S = 86400
MAX_USER_DATA_BYTES = 16384
_PAGE_SIZE = 500
_SHUTDOWN_BEHAVIOR = "InstanceInitiatedShutdownBehavior"
#: Parameters that are supported, or that do not affect the VM. All others must be unset or false.
_ACCEPTED_PARAMETERS = frozenset((
    "ImageId", "InstanceType", "MinCount", "MaxCount", "KeyName", "UserData", "ClientToken",
    "TagSpecifications", _SHUTDOWN_BEHAVIOR, "Placement", "Monitoring",
))  # fmt: skip


def _is_set(value: Values) -> bool:
    """Return whether a parameter, or any value nested in it, is neither empty nor false."""
    return any(map(_is_set, value.values())) if isinstance(value, dict) else bool(value)


def _validate(request: Values) -> None:
    """Raise an Ec2Error if a RunInstances request has an unsupported or invalid parameter."""
    for name in sorted(set(request) - _ACCEPTED_PARAMETERS):
        if _is_set(request[name]):
            message = f"{name} is not supported: the instance type has the disks and networks"
            raise Ec2Error("UnsupportedOperation", message)
    if not 1 <= request["MinCount"] <= min(request["MaxCount"], vm.MAX_PENDING):
        raise invalid_parameter(
            "MinCount", f"must be from 1 to MaxCount, and at most {vm.MAX_PENDING}"
        )
    if not re.fullmatch("[ -~]{0,64}", request.get("ClientToken", "")):
        raise invalid_parameter("ClientToken", "must have at most 64 ASCII characters")
    if request.get(_SHUTDOWN_BEHAVIOR, "stop") not in ("stop", "terminate"):
        raise invalid_parameter(_SHUTDOWN_BEHAVIOR, "must be stop or terminate")


def checked_user_data(encoded: str) -> str:
    """Validate the encoding and size of user data, and return it as base64 on one line."""
    try:
        data = base64.b64decode("".join(encoded.split()), validate=True)
    except ValueError:
        raise invalid_parameter("UserData", "is not base64") from None
    if len(data) > MAX_USER_DATA_BYTES:
        raise invalid_parameter("UserData", f"is limited to {MAX_USER_DATA_BYTES} bytes")
    return base64.b64encode(data).decode()


def _template_overrides(account: Account, request: Values, metadata: Values) -> "tuple[int, str]":
    """Return the instance type's template ID, and the text that overrides its attributes."""
    template = instance_type(account, request.get("InstanceType", ""))
    image = images(account).get(request.get("ImageId", ""))
    if image is None:
        raise Ec2Error("InvalidAMIID.NotFound", f"'{request.get('ImageId', '')}' does not exist")
    context = {"NETWORK": text_of(template, "TEMPLATE/CONTEXT/NETWORK", "YES")}
    user_data = checked_user_data(request.get("UserData", ""))
    if user_data:
        context.update(USERDATA=user_data, USERDATA_ENCODING="base64")
    if request.get("KeyName"):
        pairs = read_key_pairs(account)
        pair = select_by_key(pairs, "KeyName", [request["KeyName"]], "InvalidKeyPair.NotFound")[0]
        context["SSH_PUBLIC_KEY"] = pair["PublicKey"]
    # cloud-init prefers the other spelling, and so would take the template's user data.
    replaced = ["USER_DATA"] if "USERDATA" in context else []
    vectors = [
        merged_vector("CONTEXT", template.find("TEMPLATE/CONTEXT"), context, *replaced),
        *vm.disks_with_image(template, image),
    ]
    values = {ATTRIBUTE: encode_metadata(metadata)}
    if request.get(_SHUTDOWN_BEHAVIOR) == "terminate":
        values[vm.EPHEMERAL] = "YES"
    return number_of(template, "ID"), write_template(values, *vectors)


def _recent_instances(account: Account) -> "list[Vm]":
    """Return the user's VMs, including terminated VMs whose client tokens still count.

    A token counts for ``TOKEN_LIFETIME_S`` after the launch. Terminated VMs are read in pages; if
    oned lists the newest first, reading stops at a page that reaches beyond that age.
    """
    instances = list(vm.read_vms(account.oned, lambda *_: None, extended=False, owner=vm.MINE))
    offset = 0
    while True:
        pool = account.oned.info("one.vmpool.info", vm.MINE, offset, -_PAGE_SIZE, vm.DONE)
        page = list(map(Vm, pool))
        instances += page
        offset += _PAGE_SIZE
        is_last_page = len(page) < _PAGE_SIZE or (
            page[0].vm_id > page[-1].vm_id  # API_LIST_ORDER of oned.conf
            and number_of(page[-1].element, "STIME") < time.time() - TOKEN_LIFETIME_S
        )
        if is_last_page:
            return list({instance.vm_id: instance for instance in instances}.values())


def _launch_marker(account: Account, name: str, count: int) -> Path:
    """Return the marker file for launching the next VM of a name, after ``count`` VMs.

    The file exists while oned may still be working on that launch. Expired markers are deleted.
    """
    for file in account.asked.glob(f"{account.user_id}.*"):
        if time.time() > file.stat().st_mtime + OVERDUE_S:
            file.unlink()
    return account.asked / f"{account.user_id}.{name}.{count}"


def _launch_instance(
    account: Account, template_id: int, name: str, overrides: str, marker: Path
) -> Vm:
    """Instantiate a template, and return the new VM.

    The ``marker`` file exists during the call. After a timeout it stays, because oned may still
    create the VM, and a retry must not launch a second one.
    """
    marker.touch()
    timed_out = False
    try:
        vm_id = account.oned.call(
            "one.template.instantiate", template_id, name, False, overrides, False
        )
    except LostError as error:
        account.unsettled_until = time.monotonic() + SETTLE_S
        timed_out = isinstance(error.__cause__, socket.timeout)
        raise
    except RefusedError as error:
        if "quota" in error.reason.lower():
            raise Ec2Error("InstanceLimitExceeded", error.reason) from None
        if "lease" in error.reason.lower():
            raise Ec2Error("InsufficientFreeAddressesInSubnet", error.reason) from None
        raise
    finally:
        if not timed_out:
            marker.unlink()
    account.vms_last_seen[vm_id] = time.monotonic()
    return vm.read_vm(account.oned, vm_id)


def run_instances(account: Account, request: Values) -> Values:
    """Handle the EC2 action RunInstances.

    The VMs are named after the hash of the client token. So a repeated request finds and returns
    the instances that were already launched. After a lost call to oned, it first waits until
    ``account.unsettled_until``, because that call's VM may still appear.
    """
    _validate(request)
    token = request.get("ClientToken", "")
    name = "ec2-" + hashlib.sha256((token or str(uuid.uuid4())).encode()).hexdigest()[:24]
    metadata = {
        "token": token,
        "request": hashlib.sha256(json.dumps(request, sort_keys=True).encode()).hexdigest(),
        "type": request.get("InstanceType"),
        "image": request.get("ImageId"),
        "key": request.get("KeyName"),
        "tags": initial_tags(request, "instance"),
    }
    with account.lock:
        time.sleep(max(account.unsettled_until - time.monotonic(), 0))
        recent = _recent_instances(account)
        vm_ids = sorted(instance.vm_id for instance in recent if instance.name == name)
        launched = [vm.read_vm(account.oned, vm_id) for vm_id in vm_ids]
        earlier_hashes = {
            decode_metadata(instance.element, "USER_TEMPLATE").get("request")
            for instance in launched
        }
        if earlier_hashes - {metadata["request"], None}:
            raise Ec2Error("IdempotentParameterMismatch", "The token was used with other values")
        if len(launched) < request["MinCount"]:
            if _launch_marker(account, name, len(launched)).exists():
                raise Ec2Error("Unavailable", "OpenNebula may still start it; try again", 503)
            # The dispatcher keeps more workers on hold.
            pending_slots = vm.MAX_PENDING - sum(
                instance.state == vm.PENDING for instance in recent
            )
            if len(launched) + pending_slots < request["MinCount"]:
                raise Ec2Error("RequestLimitExceeded", "Too many instances wait for a host", 503)
            count = min(request["MaxCount"], len(launched) + pending_slots)
            _launch_up_to(
                account,
                launched,
                count,
                request,
                name,
                *_template_overrides(account, request, metadata),
            )
    return reservation(account, list(map(instance_description, launched)))


def _launch_up_to(  # noqa: PLR0917
    account: Account,
    launched: "list[Vm]",
    count: int,
    request: Values,
    name: str,
    template_id: int,
    overrides: str,
) -> None:
    """Launch VMs until ``launched`` has ``count`` entries.

    As in EC2, all of them are terminated if MinCount is not reached. They are also renamed, so that
    a retry with the same client token does not find them.
    """
    try:
        while len(launched) < count:
            launched.append(
                _launch_instance(
                    account,
                    template_id,
                    name,
                    overrides,
                    _launch_marker(account, name, len(launched)),
                )
            )
    except (Ec2Error, RefusedError):
        if len(launched) >= request["MinCount"]:
            return
        for instance in launched:
            terminate(account, instance)
            account.oned.call("one.vm.rename", instance.vm_id, f"{name}-undone")
        raise

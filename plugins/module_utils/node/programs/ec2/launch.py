"""RunInstances. A machine's name has the hash of its client token, so oned stores both at once."""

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
from ...vms import Machine
from .account import ATTRIBUTE, OVERDUE_S, SETTLE_S, Account, packed, unpacked
from .catalogue import images, instance_type
from .errors import Ec2Error, invalid
from .filters import first_tags, named
from .instances import description, reservation, terminate
from .key_pairs import read_key_pairs
from .wire import Values

#: A token counts while its machine exists, and for at least so long after it was made.
TOKEN_S = 86400
LARGEST_USER_DATA = 16384
_PAGE = 500
_SHUTDOWN = "InstanceInitiatedShutdownBehavior"
#: Parameters that are obeyed, and those that change nothing for the machine. Others must be off.
_KNOWN = frozenset((
    "ImageId", "InstanceType", "MinCount", "MaxCount", "KeyName", "UserData", "ClientToken",
    "TagSpecifications", _SHUTDOWN, "Placement", "Monitoring",
))  # fmt: skip


def _is_on(value: Values) -> bool:
    return any(map(_is_on, value.values())) if isinstance(value, dict) else bool(value)


def _validate(request: Values) -> None:
    for name in sorted(set(request) - _KNOWN):
        if _is_on(request[name]):
            words = f"{name} is not supported: the instance type has the disks and networks"
            raise Ec2Error("UnsupportedOperation", words)
    if not 1 <= request["MinCount"] <= min(request["MaxCount"], vm.MOST_PENDING):
        raise invalid("MinCount", f"must be from 1 to MaxCount, and at most {vm.MOST_PENDING}")
    if not re.fullmatch("[ -~]{0,64}", request.get("ClientToken", "")):
        raise invalid("ClientToken", "must have at most 64 ASCII characters")
    if request.get(_SHUTDOWN, "stop") not in ("stop", "terminate"):
        raise invalid(_SHUTDOWN, "must be stop or terminate")


def checked_user_data(encoded: str) -> str:
    """Return user data as base64 on one line."""
    try:
        data = base64.b64decode("".join(encoded.split()), validate=True)
    except ValueError:
        raise invalid("UserData", "is not base64") from None
    if len(data) > LARGEST_USER_DATA:
        raise invalid("UserData", f"is limited to {LARGEST_USER_DATA} bytes")
    return base64.b64encode(data).decode()


def _additions(account: Account, request: Values, facts: Values) -> "tuple[int, str]":
    """Return a template's ID, and the attributes that replace its own."""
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
        pair = named(pairs, "KeyName", [request["KeyName"]], "InvalidKeyPair.NotFound")[0]
        context["SSH_PUBLIC_KEY"] = pair["PublicKey"]
    # cloud-init prefers the other spelling, and so would take the template's user data.
    replaced = ["USER_DATA"] if "USERDATA" in context else []
    vectors = [
        merged_vector("CONTEXT", template.find("TEMPLATE/CONTEXT"), context, *replaced),
        *vm.disks_with(template, image),
    ]
    values = {ATTRIBUTE: packed(facts)}
    if request.get(_SHUTDOWN) == "terminate":
        values[vm.EPHEMERAL] = "YES"
    return number_of(template, "ID"), write_template(values, *vectors)


def _recent(account: Account) -> "list[Machine]":
    """Return the user's machines, with the terminated ones whose tokens still count."""
    found = list(vm.read_machines(account.oned, lambda *_: None, extended=False, owner=vm.MINE))
    offset = 0
    while True:
        pool = account.oned.info("one.vmpool.info", vm.MINE, offset, -_PAGE, vm.DONE)
        page = list(map(Machine, pool))
        found += page
        offset += _PAGE
        is_last = len(page) < _PAGE or (
            page[0].number > page[-1].number  # API_LIST_ORDER of oned.conf
            and number_of(page[-1].element, "STIME") < time.time() - TOKEN_S
        )
        if is_last:
            return list({one.number: one for one in found}.values())


def _asked(account: Account, name: str, count: int) -> Path:
    """Return the file that exists while oned may still add to a number of machines of a name."""
    for file in account.asked.glob(f"{account.number}.*"):
        if time.time() > file.stat().st_mtime + OVERDUE_S:
            file.unlink()
    return account.asked / f"{account.number}.{name}.{count}"


def _start(account: Account, template: int, name: str, more: str, asked: Path) -> Machine:
    asked.touch()
    is_overdue = False
    try:
        number = account.oned.call("one.template.instantiate", template, name, False, more, False)
    except LostError as error:
        account.unsettled = time.monotonic() + SETTLE_S
        is_overdue = isinstance(error.__cause__, socket.timeout)
        raise
    except RefusedError as error:
        if "quota" in error.reason.lower():
            raise Ec2Error("InstanceLimitExceeded", error.reason) from None
        if "lease" in error.reason.lower():
            raise Ec2Error("InsufficientFreeAddressesInSubnet", error.reason) from None
        raise
    finally:
        if not is_overdue:
            asked.unlink()
    account.seen[number] = time.monotonic()
    return vm.read_machine(account.oned, number)


def run_instances(account: Account, request: Values) -> Values:
    """Do RunInstances."""
    _validate(request)
    token = request.get("ClientToken", "")
    name = "ec2-" + hashlib.sha256((token or str(uuid.uuid4())).encode()).hexdigest()[:24]
    facts = {
        "token": token,
        "request": hashlib.sha256(json.dumps(request, sort_keys=True).encode()).hexdigest(),
        "type": request.get("InstanceType"),
        "image": request.get("ImageId"),
        "key": request.get("KeyName"),
        "tags": first_tags(request, "instance"),
    }
    with account.lock:
        time.sleep(max(account.unsettled - time.monotonic(), 0))
        recent = _recent(account)
        numbers = sorted(one.number for one in recent if one.name == name)
        made = [vm.read_machine(account.oned, number) for number in numbers]
        before = {unpacked(one.element, "USER_TEMPLATE").get("request") for one in made}
        if before - {facts["request"], None}:
            raise Ec2Error("IdempotentParameterMismatch", "The token was used with other values")
        if len(made) < request["MinCount"]:
            if _asked(account, name, len(made)).exists():
                raise Ec2Error("Unavailable", "OpenNebula may still start it; try again", 503)
            # The dispatcher keeps more workers on hold.
            room = vm.MOST_PENDING - sum(one.state == vm.PENDING for one in recent)
            if len(made) + room < request["MinCount"]:
                raise Ec2Error("RequestLimitExceeded", "Too many instances wait for a host", 503)
            count = min(request["MaxCount"], len(made) + room)
            _fill(account, made, count, request, name, *_additions(account, request, facts))
    return reservation(account, list(map(description, made)))


def _fill(  # noqa: PLR0917
    account: Account,
    made: "list[Machine]",
    count: int,
    request: Values,
    name: str,
    template: int,
    more: str,
) -> None:
    """Start machines up to a count. As in EC2, none is left if MinCount is not reached."""
    try:
        while len(made) < count:
            made.append(_start(account, template, name, more, _asked(account, name, len(made))))
    except (Ec2Error, RefusedError):
        if len(made) >= request["MinCount"]:
            return
        for machine in made:
            terminate(account, machine)
            account.oned.call("one.vm.rename", machine.number, f"{name}-undone")
        raise

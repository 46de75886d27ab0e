"""Instances: the virtual machines that the signer owns."""

import re
import time
from collections.abc import Callable, Iterator

from ... import machines as vm
from ...client import AUTHORIZATION, NO_EXISTS, BadAnswerError, RefusedError
from ...machines import Machine
from ...user_text import number_of, text_of, write_template
from .account import ATTRIBUTE, Account, packed, unpacked
from .catalogue import PLATFORM, ZONE, image_id
from .errors import Ec2Error, invalid
from .filters import TAGS, filtered, tag_list, with_tags
from .signature import timestamp
from .wire import Values

_CODES = {
    "pending": 0, "running": 16, "shutting-down": 32, "terminated": 48, "stopping": 64,
    "stopped": 80,
}  # fmt: skip
_STOPPED = (vm.STOPPED, vm.SUSPENDED, vm.POWEROFF, vm.UNDEPLOYED)
#: Values of ``LCM_STATE`` (include/VirtualMachine.h); in any other, the guest runs.
_STARTING = frozenset((0, 1, 2, 9, 20, 21, 22, 31, 32))
_STOPPING = frozenset((5, 6, 10, 18, 29, 30))
#: For so long, the list of all instances has one that was terminated.
_LISTED_S = 3600
_MOST_IDS, _MERGE = 1000, 1
_FILTERS = {
    "instance-id": "InstanceId", "instance-state-name": "State.Name", "image-id": "ImageId",
    "instance-state-code": "State.Code", "instance-type": "InstanceType", "key-name": "KeyName",
    "client-token": "ClientToken", "private-ip-address": "PrivateIpAddress", **TAGS,
}  # fmt: skip
_TAG_FILTERS = {
    "resource-id": "ResourceId", "resource-type": "ResourceType", "key": "Key", "value": "Value",
}  # fmt: skip


def instance_id(machine: Machine) -> str:
    """Return the ID in EC2, which is OpenNebula's in hexadecimal."""
    return f"i-{machine.number:017x}"


def state_of(machine: Machine) -> str:
    """Return the state in EC2, which has none for a failure: the client should remove that one."""
    if machine.state == vm.DONE:
        return "terminated"
    if machine.lcm in vm.ENDING or (machine.state == vm.POWEROFF and machine.flag(vm.EPHEMERAL)):
        return "shutting-down"
    if machine.state in _STOPPED or machine.lcm in vm.FAILURES:
        return "stopped"
    if machine.lcm in _STARTING:
        return "pending"
    return "stopping" if machine.lcm in _STOPPING else "running"


def _state(name: str) -> Values:
    return {"Code": _CODES[name], "Name": name}


def description(machine: Machine) -> Values:
    """Return what EC2 says of an instance."""
    element, state = machine.element, state_of(machine)
    facts, address = unpacked(element, "USER_TEMPLATE"), element.findtext("TEMPLATE/NIC/IP")
    reason = None
    if _CODES[state] > _CODES["running"]:
        # HTCondor holds a job for any reason that it does not know.
        has_failed = machine.lcm in vm.FAILURES
        code = "Server.InternalError" if has_failed else "Client.UserInitiatedShutdown"
        reason = {"Code": code, "Message": machine.attribute("ERROR") if has_failed else code}
    return {
        "InstanceId": instance_id(machine),
        "ImageId": image_id(text_of(element, "TEMPLATE/DISK/IMAGE")),
        "State": _state(state),
        "StateReason": reason,
        "InstanceType": facts.get("type", ""),
        "KeyName": facts.get("key"),
        "ClientToken": facts.get("token", ""),
        "LaunchTime": timestamp(number_of(element, "STIME", 0)),
        "Placement": {"AvailabilityZone": ZONE},
        "PrivateIpAddress": address,
        "PrivateDnsName": address,
        "PublicDnsName": address,  # the only address that HTCondor shows
        "SourceDestCheck": True,
        "Tags": tag_list(facts["tags"]),
        **PLATFORM,
    }


def reservation(account: Account, instances: "list[Values]") -> Values:
    """Return the group in which EC2 lists instances."""
    name = "r" + instances[0]["InstanceId"][1:]
    return {"ReservationId": name, "OwnerId": account.oned.user, "Instances": instances}


def _own(account: Account, number: int) -> "Machine | None":
    try:
        machine = vm.read_machine(account.oned, number)
    except RefusedError as error:
        if error.code in (NO_EXISTS, AUTHORIZATION):
            return None
        raise
    return machine if machine.owner == account.number else None


def find(account: Account, ids: "list[str]") -> "list[Machine]":
    """Return the instances with these IDs. Another user's does not exist."""
    if len(ids) > _MOST_IDS:
        raise invalid("InstanceId", f"has more than {_MOST_IDS} values")
    found = []
    for name in dict.fromkeys(ids):
        if not re.fullmatch("i-[0-9a-f]{8,17}", name):
            raise Ec2Error("InvalidInstanceID.Malformed", f'Invalid id: "{name}"')
        machine = _own(account, int(name[2:], 16))
        if machine is None:
            raise Ec2Error("InvalidInstanceID.NotFound", f"The instance ID '{name}' does not exist")
        found.append(machine)
    return found


def _every(account: Account) -> "Iterator[Machine]":
    """Yield the instances, and those that have ended lately: oned keeps all of these for ever."""
    now, gone = time.monotonic(), dict(account.seen)
    for one in vm.read_machines(account.oned, lambda *_: None, owner=vm.MINE):
        account.seen[one.number] = now
        gone.pop(one.number, None)
        yield one
    for number, seen in gone.items():
        try:
            machine = _own(account, number) if now - seen < _LISTED_S else None
        except BadAnswerError:
            machine = None
        if machine is None:
            account.seen.pop(number, None)
        else:
            yield machine


def describe_instances(account: Account, request: Values) -> Values:
    """Do DescribeInstances, always in one page."""
    ids = request.get("InstanceIds")
    found = list(map(description, find(account, ids) if ids else _every(account)))
    found = sorted(filtered(found, request, _FILTERS), key=lambda one: one["InstanceId"])
    return {"Reservations": [reservation(account, [one]) for one in found]}


def describe_instance_attribute(account: Account, request: Values) -> Values:
    """Do DescribeInstanceAttribute."""
    (machine,), name = find(account, [request["InstanceId"]]), request["Attribute"]
    values = {
        "userData": machine.element.findtext("TEMPLATE/CONTEXT/USERDATA"),
        "instanceType": description(machine)["InstanceType"],
        "instanceInitiatedShutdownBehavior": "terminate" if machine.flag(vm.EPHEMERAL) else "stop",
        "disableApiTermination": False,
        "disableApiStop": False,
    }
    if name not in values:
        raise invalid("Attribute", f"must be one of {', '.join(values)}")
    key = name[0].upper() + name[1:]
    return {"InstanceId": instance_id(machine), key: {"Value": values[name]}}


def _change(
    account: Account, request: Values, goal: "tuple[str, str]", do: "Callable[[Machine], object]"
) -> "list[Values]":
    """Do something to each instance that is neither at a goal nor on its way there."""
    changes = []
    for machine in find(account, request["InstanceIds"]):
        before = state_of(machine)
        # Only a hook of a site with workers removes one that has switched itself off.
        if before not in goal or (before == "shutting-down" and machine.state == vm.POWEROFF):
            do(machine)
        changes.append({
            "InstanceId": instance_id(machine),
            # libcloud takes the first state that it finds.
            "CurrentState": _state(before if before in goal else goal[0]),
            "PreviousState": _state(before),
        })  # fmt: skip
    return changes


def _act(account: Account, action: str, machine: Machine) -> None:
    try:
        account.oned.call("one.vm.action", action, machine.number)
    except RefusedError as error:
        if "state" not in error.reason:
            raise
        # Oned cannot end a machine while it copies or boots it. Clients repeat after a 503.
        if action.startswith("terminate"):
            raise Ec2Error("RequestLimitExceeded", f"Try again: {error.reason}", 503) from None
        raise Ec2Error("IncorrectInstanceState", error.reason) from None


def terminate(account: Account, machine: Machine) -> None:
    """End a machine. Its disks go, unless one is persistent: only then its guest is awaited."""
    is_kept = machine.element.find("TEMPLATE/DISK[SAVE='YES']") is not None
    _act(account, "terminate" if is_kept else "terminate-hard", machine)


def terminate_instances(account: Account, request: Values) -> Values:
    """Do TerminateInstances."""
    goal = ("shutting-down", "terminated")
    return {
        "TerminatingInstances": _change(account, request, goal, lambda it: terminate(account, it))
    }


def start_instances(account: Account, request: Values) -> Values:
    """Do StartInstances."""
    goal = ("pending", "running")
    return {
        "StartingInstances": _change(account, request, goal, lambda it: _act(account, "resume", it))
    }


def stop_instances(account: Account, request: Values) -> Values:
    """Do StopInstances."""

    def stop(machine: Machine) -> None:
        if machine.flag(vm.EPHEMERAL):
            words = f"{instance_id(machine)} would be terminated when it is off"
            raise Ec2Error("UnsupportedOperation", words)
        _act(account, "poweroff-hard" if request.get("Force") else "poweroff", machine)

    return {"StoppingInstances": _change(account, request, ("stopping", "stopped"), stop)}


def reboot_instances(account: Account, request: Values) -> None:
    """Do RebootInstances."""
    for machine in find(account, request["InstanceIds"]):
        _act(account, "reboot", machine)


def _retag(account: Account, request: Values, change: "Callable[[Values], Values]") -> None:
    with account.lock:
        for machine in find(account, request["Resources"]):
            facts = unpacked(machine.element, "USER_TEMPLATE")
            text = write_template({ATTRIBUTE: packed({**facts, "tags": change(facts["tags"])})})
            account.oned.call("one.vm.update", machine.number, text, _MERGE)


def create_tags(account: Account, request: Values) -> None:
    """Do CreateTags."""
    _retag(account, request, lambda tags: with_tags(tags, request["Tags"]))


def delete_tags(account: Account, request: Values) -> None:
    """Do DeleteTags: without a value, a tag goes whatever it has; without tags, all go."""

    def stays(key: str, value: str) -> bool:
        given = request.get("Tags") or [{"Key": key}]
        return not any((one.get("Key"), one.get("Value", value)) == (key, value) for one in given)

    _retag(account, request, lambda tags: dict(one for one in tags.items() if stays(*one)))


def describe_tags(account: Account, request: Values) -> Values:
    """Do DescribeTags."""
    found = [
        {"ResourceId": one["InstanceId"], "ResourceType": "instance", **tag}
        for one in map(description, _every(account))
        for tag in one["Tags"]
    ]
    return {"Tags": filtered(found, request, _TAG_FILTERS)}

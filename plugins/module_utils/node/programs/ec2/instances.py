"""Instances: the virtual machines that the signer owns."""

import re
import time
from collections.abc import Callable, Iterator

from ... import vms as vm
from ...client import AUTHORIZATION, NO_EXISTS, BadAnswerError, RefusedError
from ...pools import NewerFormatError
from ...user_text import number_of, text_of, write_template
from ...vms import Machine
from .account import ATTRIBUTE, Account, packed, unpacked
from .catalogue import PLATFORM, ZONE, image_id
from .errors import Ec2Error, invalid
from .filters import TAGS, filtered, tag_list, with_tags
from .signature import timestamp
from .states import CODES, SHUTDOWN_POWEROFF, has_failed, is_busy, state_of
from .wire import Values

#: For so long, the list of all instances has one that was terminated.
_LISTED_S = 3600
_MOST_IDS = 1000
_MERGE = 1
_FILTERS = {
    "instance-id": "InstanceId", "instance-state-name": "State.Name", "image-id": "ImageId",
    "instance-state-code": "State.Code", "instance-type": "InstanceType", "key-name": "KeyName",
    "client-token": "ClientToken", "private-ip-address": "PrivateIpAddress", **TAGS,
}  # fmt: skip
_STATUS_FILTERS = {
    "instance-state-name": "InstanceState.Name", "instance-state-code": "InstanceState.Code",
    "instance-status.status": "InstanceStatus.Status", "availability-zone": "AvailabilityZone",
    "system-status.status": "SystemStatus.Status",
}  # fmt: skip
_TAG_FILTERS = {
    "resource-id": "ResourceId", "resource-type": "ResourceType", "key": "Key", "value": "Value",
}  # fmt: skip


def instance_id(machine: Machine) -> str:
    """Return the ID in EC2, which is OpenNebula's in hexadecimal."""
    return f"i-{machine.number:017x}"


def _state(name: str) -> Values:
    return {"Code": CODES[name], "Name": name}


def description(machine: Machine) -> Values:
    """Return what EC2 says of an instance."""
    element = machine.element
    state = state_of(machine)
    address = element.findtext("TEMPLATE/NIC/IP")
    reason = None
    try:
        facts = unpacked(element, "USER_TEMPLATE")
    except NewerFormatError:  # it must not hide this instance, or the others
        facts = {"tags": {}}
    if CODES[state] > CODES["running"]:
        # HTCondor holds a job for any reason that it does not know.
        is_failure = has_failed(machine)
        code = "Server.InternalError" if is_failure else "Client.UserInitiatedShutdown"
        reason = {"Code": code, "Message": machine.attribute("ERROR") if is_failure else code}
    return {
        "InstanceId": instance_id(machine),
        "ImageId": facts.get("image") or image_id(text_of(element, "TEMPLATE/DISK/IMAGE")),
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
    now = time.monotonic()
    gone = dict(account.seen)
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


def describe_instance_status(account: Account, request: Values) -> Values:
    """Do DescribeInstanceStatus. Oned knows only whether the hypervisor reports a guest."""
    ids = request.get("InstanceIds")
    found = []
    for machine in find(account, ids) if ids else _every(account):
        state = state_of(machine)
        status: Values = {"Status": "not-applicable"}
        if state == "running":
            word, result = ("impaired", "failed") if machine.lcm == vm.UNKNOWN else ("ok", "passed")
            status = {"Status": word, "Details": [{"Name": "reachability", "Status": result}]}
        if state == "running" or request.get("IncludeAllInstances"):
            found.append({
                "InstanceId": instance_id(machine), "AvailabilityZone": ZONE,
                "InstanceState": _state(state), "InstanceStatus": status, "SystemStatus": status,
            })  # fmt: skip
    found.sort(key=lambda row: row["InstanceId"])
    return {"InstanceStatuses": filtered(found, request, _STATUS_FILTERS)}


def _transition(machine: Machine, goal: "tuple[str, str]") -> Values:
    """Return what EC2 says of an instance that is now at a goal, or on its way there."""
    before = state_of(machine)
    return {
        "InstanceId": instance_id(machine),
        # libcloud takes the first state that it finds.
        "CurrentState": _state(before if before in goal else goal[0]),
        "PreviousState": _state(before),
    }


def _find_in(account: Account, request: Values, *states: str) -> "list[Machine]":
    """Return the instances of a request. As in EC2, one in another state refuses all of it."""
    machines = find(account, request["InstanceIds"])
    for machine in machines:
        if state_of(machine) not in states:
            words = f"{instance_id(machine)} is {state_of(machine)}"
            raise Ec2Error("IncorrectInstanceState", words)
    return machines


def _act(account: Account, action: str, machine: Machine) -> None:
    try:
        account.oned.call("one.vm.action", action, machine.number)
    except RefusedError as error:
        if "state" not in error.reason:
            raise
        # EC2 allows the action while oned copies, boots or backs up. Clients repeat after a 503.
        if action.startswith("terminate") or is_busy(machine):
            raise Ec2Error("RequestLimitExceeded", f"Try again: {error.reason}", 503) from None
        raise Ec2Error("IncorrectInstanceState", error.reason) from None


def _has_persistent_disk(machine: Machine) -> bool:
    return machine.element.find("TEMPLATE/DISK[SAVE='YES']") is not None


def _refuse_data_loss(machine: Machine) -> None:
    """Refuse where oned would end a machine without saving it (DispatchManager::terminate)."""
    if not _has_persistent_disk(machine):
        return
    loss = f"Terminating {instance_id(machine)} now would lose the changes to its persistent disk"
    if machine.lcm in vm.FAILURES:
        raise Ec2Error(
            "OperationNotPermitted", f"{loss}: an admin must recover VM {machine.number}"
        )
    if machine.state in (vm.PENDING, vm.HOLD) and number_of(machine.last, "SEQ") >= 0:
        raise Ec2Error("OperationNotPermitted", f"{loss}: wait until it runs again")


def terminate(account: Account, machine: Machine) -> None:
    """End a machine. Its disks go, unless one is persistent: only then its guest is awaited."""
    _act(account, "terminate" if _has_persistent_disk(machine) else "terminate-hard", machine)


def terminate_instances(account: Account, request: Values) -> Values:
    """Do TerminateInstances."""
    machines = find(account, request["InstanceIds"])
    goal = ("shutting-down", "terminated")
    for machine in machines:
        _refuse_data_loss(machine)
    for machine in machines:
        # Only a hook of a site with workers removes one that has switched itself off.
        if state_of(machine) not in goal or machine.state == vm.POWEROFF:
            terminate(account, machine)
    return {"TerminatingInstances": [_transition(machine, goal) for machine in machines]}


def start_instances(account: Account, request: Values) -> Values:
    """Do StartInstances."""
    goal = ("pending", "running")
    machines = _find_in(account, request, "stopped", *goal)
    for machine in machines:
        if state_of(machine) == "stopped":
            _act(account, "resume", machine)
    return {"StartingInstances": [_transition(machine, goal) for machine in machines]}


def stop_instances(account: Account, request: Values) -> Values:
    """Do StopInstances. With Force, it also ends a shutdown that the guest ignores."""
    goal = ("stopping", "stopped")
    is_forced = request.get("Force")
    machines = _find_in(account, request, "running", *goal)
    for machine in machines:
        if state_of(machine) == "running" and machine.flag(vm.EPHEMERAL):
            words = f"{instance_id(machine)} would be terminated when it is off"
            raise Ec2Error("UnsupportedOperation", words)
    for machine in machines:
        if state_of(machine) == "running" or (is_forced and machine.lcm == SHUTDOWN_POWEROFF):
            _act(account, "poweroff-hard" if is_forced else "poweroff", machine)
    return {"StoppingInstances": [_transition(machine, goal) for machine in machines]}


def reboot_instances(account: Account, request: Values) -> None:
    """Do RebootInstances. As in EC2, a terminated one is ignored."""
    for machine in _find_in(account, request, "running", "terminated"):
        if machine.state != vm.DONE:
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

"""EC2 actions on instances, which are the VMs that the request's signer owns."""

import re
import time
from collections.abc import Callable, Iterator

from ... import vms as vm
from ...client import AUTHORIZATION, MERGE, NO_EXISTS, BadAnswerError, RefusedError
from ...persistent_disks import termination_risk
from ...pools import NewerFormatError
from ...user_text import number_of, text_of, write_template
from ...vms import Vm
from .account import ATTRIBUTE, Account, decode_metadata, encode_metadata
from .catalogue import PLATFORM, ZONE, image_id
from .errors import Ec2Error, invalid_parameter
from .filters import TAG_FILTERS, apply_filters, merge_tags, tag_list
from .signature import timestamp
from .states import CODES, SHUTDOWN_POWEROFF, has_failed, is_busy, state_of
from .wire import Values

#: How long a terminated instance stays in the list of all instances.
_TERMINATED_LISTED_S = 3600
_MAX_IDS = 1000
_FILTERS = {
    "instance-id": "InstanceId", "instance-state-name": "State.Name", "image-id": "ImageId",
    "instance-state-code": "State.Code", "instance-type": "InstanceType", "key-name": "KeyName",
    "client-token": "ClientToken", "private-ip-address": "PrivateIpAddress", **TAG_FILTERS,
}  # fmt: skip
_STATUS_FILTERS = {
    "instance-state-name": "InstanceState.Name", "instance-state-code": "InstanceState.Code",
    "instance-status.status": "InstanceStatus.Status", "availability-zone": "AvailabilityZone",
    "system-status.status": "SystemStatus.Status",
}  # fmt: skip
_TAG_FILTERS = {
    "resource-id": "ResourceId", "resource-type": "ResourceType", "key": "Key", "value": "Value",
}  # fmt: skip


def instance_id(instance: Vm) -> str:
    """Return a VM's EC2 instance ID, which is its OpenNebula ID in hexadecimal."""
    return f"i-{instance.vm_id:017x}"


def _state_value(name: str) -> Values:
    return {"Code": CODES[name], "Name": name}


def instance_description(instance: Vm) -> Values:
    """Return an instance's entry for the response of DescribeInstances."""
    element = instance.element
    state = state_of(instance)
    address = element.findtext("TEMPLATE/NIC/IP")
    reason = None
    try:
        metadata = decode_metadata(element, "USER_TEMPLATE")
    except NewerFormatError:  # list the instance anyway, and the others too
        metadata = {"tags": {}}
    if CODES[state] > CODES["running"]:
        # HTCondor holds a job for any reason that it does not know.
        is_failure = has_failed(instance)
        code = "Server.InternalError" if is_failure else "Client.UserInitiatedShutdown"
        reason = {"Code": code, "Message": instance.attribute("ERROR") if is_failure else code}
    return {
        "InstanceId": instance_id(instance),
        "ImageId": metadata.get("image") or image_id(text_of(element, "TEMPLATE/DISK/IMAGE")),
        "State": _state_value(state),
        "StateReason": reason,
        "InstanceType": metadata.get("type", ""),
        "KeyName": metadata.get("key"),
        "ClientToken": metadata.get("token", ""),
        "LaunchTime": timestamp(number_of(element, "STIME", 0)),
        "Placement": {"AvailabilityZone": ZONE},
        "PrivateIpAddress": address,
        "PrivateDnsName": address,
        "PublicDnsName": address,  # the only address that HTCondor shows
        "SourceDestCheck": True,
        "Tags": tag_list(metadata["tags"]),
        **PLATFORM,
    }


def reservation(account: Account, instances: "list[Values]") -> Values:
    """Wrap instance descriptions in a reservation, the unit in which EC2 lists them."""
    reservation_id = "r" + instances[0]["InstanceId"][1:]
    return {"ReservationId": reservation_id, "OwnerId": account.oned.user, "Instances": instances}


def _read_own_vm(account: Account, vm_id: int) -> "Vm | None":
    """Return a VM by ID, or None if it does not exist or belongs to another user."""
    try:
        instance = vm.read_vm(account.oned, vm_id)
    except RefusedError as error:
        if error.code in (NO_EXISTS, AUTHORIZATION):
            return None
        raise
    return instance if instance.owner == account.user_id else None


def find_instances(account: Account, ids: "list[str]") -> "list[Vm]":
    """Return the instances with these EC2 IDs; other users' VMs count as not found."""
    if len(ids) > _MAX_IDS:
        raise invalid_parameter("InstanceId", f"has more than {_MAX_IDS} values")
    instances = []
    for ec2_id in dict.fromkeys(ids):
        if not re.fullmatch("i-[0-9a-f]{8,17}", ec2_id):
            raise Ec2Error("InvalidInstanceID.Malformed", f'Invalid id: "{ec2_id}"')
        instance = _read_own_vm(account, int(ec2_id[2:], 16))
        if instance is None:
            raise Ec2Error(
                "InvalidInstanceID.NotFound", f"The instance ID '{ec2_id}' does not exist"
            )
        instances.append(instance)
    return instances


def _all_instances(account: Account) -> "Iterator[Vm]":
    """Yield the user's instances, including those that were terminated recently.

    Oned keeps all terminated VMs for ever, so only those that the gateway saw recently are read.
    """
    now = time.monotonic()
    vanished = dict(account.vms_last_seen)
    for listed_vm in vm.read_vms(account.oned, lambda *_: None, owner=vm.MINE):
        account.vms_last_seen[listed_vm.vm_id] = now
        vanished.pop(listed_vm.vm_id, None)
        yield listed_vm
    for vm_id, last_seen in vanished.items():
        try:
            instance = (
                _read_own_vm(account, vm_id) if now - last_seen < _TERMINATED_LISTED_S else None
            )
        except BadAnswerError:
            instance = None
        if instance is None:
            account.vms_last_seen.pop(vm_id, None)
        else:
            yield instance


def describe_instances(account: Account, request: Values) -> Values:
    """Handle the EC2 action DescribeInstances. The response is not paginated."""
    ids = request.get("InstanceIds")
    descriptions = list(
        map(instance_description, find_instances(account, ids) if ids else _all_instances(account))
    )
    descriptions = sorted(
        apply_filters(descriptions, request, _FILTERS), key=lambda entry: entry["InstanceId"]
    )
    return {"Reservations": [reservation(account, [entry]) for entry in descriptions]}


def describe_instance_status(account: Account, request: Values) -> Values:
    """Handle the EC2 action DescribeInstanceStatus.

    Oned knows only whether the hypervisor reports a VM, so a running VM is impaired only in the
    state UNKNOWN.
    """
    ids = request.get("InstanceIds")
    statuses = []
    for instance in find_instances(account, ids) if ids else _all_instances(account):
        state = state_of(instance)
        status: Values = {"Status": "not-applicable"}
        if state == "running":
            summary, result = (
                ("impaired", "failed") if instance.lcm == vm.UNKNOWN else ("ok", "passed")
            )
            status = {"Status": summary, "Details": [{"Name": "reachability", "Status": result}]}
        if state == "running" or request.get("IncludeAllInstances"):
            statuses.append({
                "InstanceId": instance_id(instance), "AvailabilityZone": ZONE,
                "InstanceState": _state_value(state), "InstanceStatus": status,
                "SystemStatus": status,
            })  # fmt: skip
    statuses.sort(key=lambda row: row["InstanceId"])
    return {"InstanceStatuses": apply_filters(statuses, request, _STATUS_FILTERS)}


def _state_change(instance: Vm, target_states: "tuple[str, str]") -> Values:
    """Return an instance's previous and current state for a start, stop or terminate.

    ``instance`` was read before the action. ``target_states`` has the transitional state and the
    final state, such as ``("stopping", "stopped")``.
    """
    before = state_of(instance)
    return {
        "InstanceId": instance_id(instance),
        # libcloud takes the first state that it finds.
        "CurrentState": _state_value(before if before in target_states else target_states[0]),
        "PreviousState": _state_value(before),
    }


def _find_in_states(account: Account, request: Values, *states: str) -> "list[Vm]":
    """Return a request's instances; as in EC2, fail if any is not in one of ``states``."""
    instances = find_instances(account, request["InstanceIds"])
    for instance in instances:
        if state_of(instance) not in states:
            message = f"{instance_id(instance)} is {state_of(instance)}"
            raise Ec2Error("IncorrectInstanceState", message)
    return instances


def _run_vm_action(account: Account, action: str, instance: Vm) -> None:
    """Run a VM action; translate oned's wrong-state refusal into an EC2 error."""
    try:
        account.oned.call("one.vm.action", action, instance.vm_id)
    except RefusedError as error:
        if "state" not in error.reason:
            raise
        # EC2 allows the action while oned copies, boots or backs up. Clients retry after a 503.
        if action.startswith("terminate") or is_busy(instance):
            raise Ec2Error("RequestLimitExceeded", f"Try again: {error.reason}", 503) from None
        raise Ec2Error("IncorrectInstanceState", error.reason) from None


def _has_persistent_disk(instance: Vm) -> bool:
    return instance.element.find("TEMPLATE/DISK[SAVE='YES']") is not None


def terminate(account: Account, instance: Vm) -> None:
    """Terminate an instance, which deletes its non-persistent disks.

    The guest's shutdown is awaited only if it has a persistent disk.
    """
    _run_vm_action(
        account, "terminate" if _has_persistent_disk(instance) else "terminate-hard", instance
    )


def terminate_instances(account: Account, request: Values) -> Values:
    """Handle the EC2 action TerminateInstances."""
    instances = find_instances(account, request["InstanceIds"])
    target_states = ("shutting-down", "terminated")
    for instance in instances:
        risk = termination_risk(instance)
        if risk:
            raise Ec2Error("OperationNotPermitted", f"{instance_id(instance)}: {risk}")
    for instance in instances:
        # A VM that has powered itself off may still need terminating: only sites with workers have
        # a hook for that.
        if state_of(instance) not in target_states or instance.state == vm.POWEROFF:
            terminate(account, instance)
    return {
        "TerminatingInstances": [_state_change(instance, target_states) for instance in instances]
    }


def start_instances(account: Account, request: Values) -> Values:
    """Handle the EC2 action StartInstances."""
    target_states = ("pending", "running")
    instances = _find_in_states(account, request, "stopped", *target_states)
    for instance in instances:
        if state_of(instance) == "stopped":
            _run_vm_action(account, "resume", instance)
    return {"StartingInstances": [_state_change(instance, target_states) for instance in instances]}


def stop_instances(account: Account, request: Values) -> Values:
    """Handle the EC2 action StopInstances.

    With ``Force``, also end a shutdown that the guest ignores. An ephemeral VM is refused, because
    it would be terminated once it is off.
    """
    target_states = ("stopping", "stopped")
    is_forced = request.get("Force")
    instances = _find_in_states(account, request, "running", *target_states)
    for instance in instances:
        if state_of(instance) == "running" and instance.flag(vm.EPHEMERAL):
            message = f"{instance_id(instance)} would be terminated when it is off"
            raise Ec2Error("UnsupportedOperation", message)
    for instance in instances:
        if state_of(instance) == "running" or (is_forced and instance.lcm == SHUTDOWN_POWEROFF):
            _run_vm_action(account, "poweroff-hard" if is_forced else "poweroff", instance)
    return {"StoppingInstances": [_state_change(instance, target_states) for instance in instances]}


def reboot_instances(account: Account, request: Values) -> None:
    """Handle RebootInstances. As in EC2, terminated instances are ignored."""
    for instance in _find_in_states(account, request, "running", "terminated"):
        if instance.state != vm.DONE:
            _run_vm_action(account, "reboot", instance)


def _retag(account: Account, request: Values, change: "Callable[[Values], Values]") -> None:
    """Apply ``change`` to the tags of each instance in the request's ``Resources``."""
    with account.lock:
        for instance in find_instances(account, request["Resources"]):
            metadata = decode_metadata(instance.element, "USER_TEMPLATE")
            text = write_template(
                {ATTRIBUTE: encode_metadata({**metadata, "tags": change(metadata["tags"])})}
            )
            account.oned.call("one.vm.update", instance.vm_id, text, MERGE)


def create_tags(account: Account, request: Values) -> None:
    """Handle the EC2 action CreateTags."""
    _retag(account, request, lambda tags: merge_tags(tags, request["Tags"]))


def delete_tags(account: Account, request: Values) -> None:
    """Handle the EC2 action DeleteTags.

    A key without a value matches any value. A request without ``Tags`` deletes all tags.
    """

    def is_kept(key: str, value: str) -> bool:
        to_delete = request.get("Tags") or [{"Key": key}]
        return not any(
            (tag.get("Key"), tag.get("Value", value)) == (key, value) for tag in to_delete
        )

    _retag(account, request, lambda tags: dict(item for item in tags.items() if is_kept(*item)))


def describe_tags(account: Account, request: Values) -> Values:
    """Handle the EC2 action DescribeTags."""
    tags = [
        {"ResourceId": instance["InstanceId"], "ResourceType": "instance", **tag}
        for instance in map(instance_description, _all_instances(account))
        for tag in instance["Tags"]
    ]
    return {"Tags": apply_filters(tags, request, _TAG_FILTERS)}

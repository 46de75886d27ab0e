"""The attributes of an instance: its type and its user data can change while it is off."""

from ... import vms as vm
from ...client import MERGE
from ...user_text import merged_vector, text_of, write_template
from ...vms import Vm
from .account import ATTRIBUTE, Account, decode_metadata, encode_metadata
from .catalogue import instance_type
from .errors import Ec2Error, invalid_parameter
from .instances import find_instances, instance_description, instance_id
from .launch import checked_user_data
from .states import state_of
from .wire import Values


def _instance_attributes(instance: Vm) -> Values:
    """Return the values of the EC2 instance attributes that the gateway supports."""
    return {
        "userData": text_of(instance.element, "TEMPLATE/CONTEXT/USERDATA").strip() or None,
        "instanceType": instance_description(instance)["InstanceType"],
        "instanceInitiatedShutdownBehavior": "terminate" if instance.flag(vm.EPHEMERAL) else "stop",
        "disableApiTermination": False,
        "disableApiStop": False,
    }


def describe_instance_attribute(account: Account, request: Values) -> Values:
    """Handle the EC2 action DescribeInstanceAttribute."""
    (instance,) = find_instances(account, [request["InstanceId"]])
    name = request["Attribute"]
    values = _instance_attributes(instance)
    if name not in values:
        raise invalid_parameter("Attribute", f"must be one of {', '.join(values)}")
    key = name[0].upper() + name[1:]
    return {"InstanceId": instance_id(instance), key: {"Value": values[name]}}


def modify_instance_attribute(account: Account, request: Values) -> None:
    """Handle ModifyInstanceAttribute: set the type or user data of a stopped instance.

    Any other attribute may only be set to the value that it already has.
    """
    name, value = _requested_change(request)
    with account.lock:
        (instance,) = find_instances(account, [request["InstanceId"]])
        if name not in ("userData", "instanceType"):
            if str(_instance_attributes(instance).get(name)).lower() != str(value).lower():
                raise Ec2Error("UnsupportedOperation", f"The attribute {name} cannot be changed")
        elif state_of(instance) != "stopped" or instance.state not in (vm.POWEROFF, vm.UNDEPLOYED):
            raise Ec2Error("IncorrectInstanceState", f"{instance_id(instance)} must be powered off")
        elif name == "userData":
            _set_user_data(account, instance, checked_user_data(value))
        else:
            _set_type(account, instance, value)


def _requested_change(request: Values) -> "tuple[str, Values]":
    """Return the name and the new value of the one attribute to modify.

    EC2 has two forms: ``Attribute=userData&Value=...``, and ``UserData.Value=...``.
    """
    changes = {
        key[0].lower() + key[1:]: part.get("Value", "") if isinstance(part, dict) else part
        for key, part in request.items()
        if key not in ("InstanceId", "Attribute", "Value")
    }
    if "Attribute" in request and "Value" in request:
        changes[request["Attribute"]] = request["Value"]
    if len(changes) != 1:
        raise Ec2Error("InvalidParameterCombination", "Give exactly one attribute and its value")
    return changes.popitem()


def _set_user_data(account: Account, instance: Vm, encoded: str) -> None:
    """Replace the base64 user data in an instance's context."""
    # Oned drops empty elements, and a merge cannot remove one.
    context = {"USERDATA": encoded or " ", "USERDATA_ENCODING": "base64"}
    if instance.element.find("TEMPLATE/CONTEXT/USER_DATA") is not None:  # cloud-init prefers it
        context["USER_DATA"] = context["USERDATA"]
    text = write_template({}, merged_vector("CONTEXT", None, context))
    account.oned.call("one.vm.updateconf", instance.vm_id, text, MERGE)


def _set_type(account: Account, instance: Vm, name: str) -> None:
    """Resize an instance to the CPU and memory of an instance type, and record the type."""
    template = instance_type(account, name)
    size = {key: text_of(template, f"TEMPLATE/{key}") for key in ("CPU", "VCPU", "MEMORY")}
    size["VCPU"] = size["VCPU"] or "1"
    metadata = encode_metadata({**decode_metadata(instance.element, "USER_TEMPLATE"), "type": name})
    account.oned.call("one.vm.resize", instance.vm_id, write_template(size), True)
    account.oned.call("one.vm.update", instance.vm_id, write_template({ATTRIBUTE: metadata}), MERGE)

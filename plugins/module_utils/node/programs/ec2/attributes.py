"""The attributes of an instance: its type and its user data can change while it is off."""

from ... import vms as vm
from ...user_text import merged_vector, text_of, write_template
from ...vms import Machine
from .account import ATTRIBUTE, Account, packed, unpacked
from .catalogue import instance_type
from .errors import Ec2Error, invalid
from .instances import description, find, instance_id
from .launch import checked_user_data
from .states import state_of
from .wire import Values

_MERGE = 1


def _attributes(machine: Machine) -> Values:
    return {
        "userData": text_of(machine.element, "TEMPLATE/CONTEXT/USERDATA").strip() or None,
        "instanceType": description(machine)["InstanceType"],
        "instanceInitiatedShutdownBehavior": "terminate" if machine.flag(vm.EPHEMERAL) else "stop",
        "disableApiTermination": False,
        "disableApiStop": False,
    }


def describe_instance_attribute(account: Account, request: Values) -> Values:
    """Do DescribeInstanceAttribute."""
    (machine,) = find(account, [request["InstanceId"]])
    name = request["Attribute"]
    values = _attributes(machine)
    if name not in values:
        raise invalid("Attribute", f"must be one of {', '.join(values)}")
    key = name[0].upper() + name[1:]
    return {"InstanceId": instance_id(machine), key: {"Value": values[name]}}


def modify_instance_attribute(account: Account, request: Values) -> None:
    """Do ModifyInstanceAttribute."""
    name, value = _requested(request)
    with account.lock:
        (machine,) = find(account, [request["InstanceId"]])
        if name not in ("userData", "instanceType"):
            if str(_attributes(machine).get(name)).lower() != str(value).lower():
                raise Ec2Error("UnsupportedOperation", f"The attribute {name} cannot be changed")
        elif state_of(machine) != "stopped" or machine.state not in (vm.POWEROFF, vm.UNDEPLOYED):
            raise Ec2Error("IncorrectInstanceState", f"{instance_id(machine)} must be powered off")
        elif name == "userData":
            _set_user_data(account, machine, checked_user_data(value))
        else:
            _set_type(account, machine, value)


def _requested(request: Values) -> "tuple[str, Values]":
    """Return the name and the new value of the one attribute, in either of EC2's two forms."""
    given = {
        key[0].lower() + key[1:]: part.get("Value", "") if isinstance(part, dict) else part
        for key, part in request.items()
        if key not in ("InstanceId", "Attribute", "Value")
    }
    if "Attribute" in request and "Value" in request:
        given[request["Attribute"]] = request["Value"]
    if len(given) != 1:
        raise Ec2Error("InvalidParameterCombination", "Give exactly one attribute and its value")
    return given.popitem()


def _set_user_data(account: Account, machine: Machine, encoded: str) -> None:
    # Oned drops empty elements, and a merge cannot remove one.
    context = {"USERDATA": encoded or " ", "USERDATA_ENCODING": "base64"}
    if machine.element.find("TEMPLATE/CONTEXT/USER_DATA") is not None:  # cloud-init prefers it
        context["USER_DATA"] = context["USERDATA"]
    text = write_template({}, merged_vector("CONTEXT", None, context))
    account.oned.call("one.vm.updateconf", machine.number, text, _MERGE)


def _set_type(account: Account, machine: Machine, name: str) -> None:
    template = instance_type(account, name)
    size = {key: text_of(template, f"TEMPLATE/{key}") for key in ("CPU", "VCPU", "MEMORY")}
    size["VCPU"] = size["VCPU"] or "1"
    facts = packed({**unpacked(machine.element, "USER_TEMPLATE"), "type": name})
    account.oned.call("one.vm.resize", machine.number, write_template(size), True)
    account.oned.call("one.vm.update", machine.number, write_template({ATTRIBUTE: facts}), _MERGE)

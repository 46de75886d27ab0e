"""Which disk and image attributes the guard's filter lets users set.

tests/opennebula/real_user.py tests this against a real oned.
"""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from b2ct.node.client import AUTHENTICATION, AUTHORIZATION, OneError, RefusedError
from b2ct.node.programs.guard import templates
from b2ct.node.programs.guard.calls import Call
from b2ct.node.programs.guard.devices import with_safe_devices
from b2ct.node.programs.guard.values import RejectionError
from tests.support.node.filter_calls import template_as_text, template_as_xml

#: The arguments of each method that takes a VM's disks; ``None`` stands for the template.
DISK_METHODS = {
    "vm.allocate": (None, False),
    "vm.attach": (1, None),
    "vm.update": (1, None, 1),
    "template.allocate": (None,),
    "template.update": (1, None, 1),
    "template.instantiate": (1, "web", False, None, False),
    "vrouter.instantiate": (9, 1, 1, "router", False, None),
}
UNSAFE_VALUES = (
    "ext4;id",
    "$(id)",
    "ext4\nid",
    "raw ",
    "1 2",
    "1\n",
    "-1",
    "1e9",
    "\u0661",
    "9" * 20,
)
SAVED_VM_MARKER = "SAVED_TEMPLATE_ID=0\n"


class StubOned:
    """Stub for the filter's two queries: whether the caller is an admin, and object 1."""

    def __init__(self, stored: str = "<TEMPLATE/>", *, is_admin: bool = False) -> None:
        self.stored = stored
        self.is_admin = is_admin

    def call(self, method):
        assert method == "one.acl.info"
        if not self.is_admin:
            raise RefusedError("no", "", AUTHORIZATION, "no")

    def info(self, method, object_id):
        if object_id != 1:
            raise RefusedError("no", "", AUTHORIZATION, "no")
        return ElementTree.fromstring(f"<OBJECT>{self.stored}</OBJECT>")


def filtered_arguments(method, *arguments, oned=None, login="ada:her-own"):
    """Run a call through the device filter, and return the arguments for oned."""
    call = Call(f"one.{method}", login, arguments)
    return with_safe_devices(call, lambda _: oned or StubOned()).arguments


def disk_call_arguments(method, template):
    """Return the arguments for a method of ``DISK_METHODS``, with the template filled in."""
    return [template if argument is None else argument for argument in DISK_METHODS[method]]


@pytest.mark.parametrize("method", DISK_METHODS)
@pytest.mark.parametrize("key", ["FS", "FORMAT", "SIZE"])
def test_disk_values_unsafe_for_driver_scripts_are_refused(method, key):
    """The filter must see the value in both template syntaxes, and in lower-case keys."""
    for value in UNSAFE_VALUES:
        for text in (
            template_as_xml({"DISK": {key: value}}),
            template_as_text({"disk": {key.lower(): value}}),
        ):
            with pytest.raises(RejectionError, match=f"the attribute DISK/{key} must be "):
                filtered_arguments(method, *disk_call_arguments(method, text))


@pytest.mark.parametrize("method", DISK_METHODS)
@pytest.mark.parametrize("key", ["DISK_TYPE", "POOL_NAME", "CEPH_HOST", "CEPH_USER", "CEPH_CONF"])
def test_only_admins_may_set_the_storage_attributes_of_a_disk(method, key):
    text = f"DISK=[TYPE=fs,SIZE=1]\nDISK=[TYPE=fs,SIZE=1,{key}=RBD]"
    with pytest.raises(RejectionError, match=f"only admins may set DISK/{key}"):
        filtered_arguments(method, *disk_call_arguments(method, text))


@pytest.mark.parametrize("method", DISK_METHODS)
@pytest.mark.parametrize("key", ["SOURCE", "CLONE", "PERSISTENT", "SAVE", "IMAGE_ID"])
def test_volatile_disk_may_not_have_image_attributes(method, key):
    """Any spelling of the type fs or swap counts. A disk with an image may have them."""
    for volatile_type in ({"TYPE": "fs"}, {"type": " Swap\n"}, {"TYPE": "0", "type": "FS"}):
        text = template_as_xml({"DISK": {**volatile_type, "SIZE": "1", key: "one/one-5"}})
        with pytest.raises(RejectionError, match=f"only admins may set a volatile DISK/{key}"):
            filtered_arguments(method, *disk_call_arguments(method, text))
    assert filtered_arguments(
        method, *disk_call_arguments(method, f"DISK=[IMAGE=a,{key}=1]\nDISK=[TYPE=fs,SIZE=1]")
    )


@pytest.mark.parametrize("key", ["FS", "FORMAT", "MD5", "SHA1"])
@pytest.mark.parametrize("value", [*UNSAFE_VALUES, "save_as", "0" * 32 + " -n", "0" * 40 + "\n"])
def test_image_values_unsafe_for_driver_scripts_are_refused(key, value):
    for call in (
        ("image.allocate", template_as_xml({key: value}), 1),
        ("image.update", 1, template_as_xml({key: value})),
    ):
        with pytest.raises(RejectionError, match=f"the attribute {key} must be "):
            filtered_arguments(*call)


def test_ordinary_disk_and_image_values_pass_without_querying_oned():
    disks = (
        'DISK=[TYPE=fs,SIZE=1536.5,FORMAT=qcow2,FS=xfs]\nDISK=[IMAGE_ID=1,SIZE="",FS=""]\nFS=any'
    )
    image = template_as_xml({"FS": "ext4", "FORMAT": "raw", "MD5": "aB" * 16, "SHA1": "01" * 20})
    for method, text in (("one.vm.allocate", disks), ("one.image.allocate", image)):
        call = Call(method, "ada:her-own", (text, 1))
        assert with_safe_devices(call, pytest.fail) == call


@pytest.mark.parametrize(
    "method", ["template.update", "template.instantiate", "vrouter.instantiate"]
)
def test_restricted_value_passes_if_the_stored_template_already_has_it(method):
    oned = StubOned(template_as_xml({"DISK": {"FS": "btrfs", "POOL_NAME": "fast"}}))
    unchanged_arguments = disk_call_arguments(method, "DISK=[FS=btrfs,POOL_NAME=fast,SIZE=9]")
    assert list(filtered_arguments(method, *unchanged_arguments, oned=oned)) == unchanged_arguments
    for changed_disk in ("DISK=[POOL_NAME=other]", "DISK=[CEPH_USER=fast]", "DISK=[FS=btrfs]" * 2):
        with pytest.raises(RejectionError):
            filtered_arguments(method, *disk_call_arguments(method, changed_disk), oned=oned)


@pytest.mark.parametrize("template_id", [2, "1", True, [1]])
def test_unreadable_or_invalid_template_id_allows_no_restricted_value(template_id):
    """Only the stored template with the integer ID 1 has ``FS=btrfs``, and is readable."""
    oned = StubOned(template_as_xml({"DISK": {"FS": "btrfs"}}))
    with pytest.raises(RejectionError):
        filtered_arguments("template.update", template_id, "DISK=[FS=btrfs]", oned=oned)


def test_admins_are_exempt_but_not_a_call_without_a_login():
    arguments = (1, "DISK=[DISK_TYPE=RBD]")
    admin = StubOned(is_admin=True)
    assert filtered_arguments("vm.attach", *arguments, oned=admin) == arguments
    with pytest.raises(RejectionError):
        filtered_arguments("vm.attach", *arguments, oned=admin, login="")


@pytest.mark.parametrize("app", ["2", "1x", "01", " 2", "-1", "9" * 30, "1\nFROM_APP=2"])
def test_an_image_comes_only_from_an_appliance_that_the_user_may_read(app):
    """The stub oned lets the user read only appliance 1, whose ID must be written exactly."""
    assert filtered_arguments("image.allocate", "FROM_APP=1", 1)
    with pytest.raises(RejectionError, match="FROM_APP must be"):
        filtered_arguments("image.allocate", f"from_app={app}", 1)
    with pytest.raises(RejectionError, match="FROM_APP must be"):
        filtered_arguments("image.allocate", "FROM_APP=1", 1, login="")


def test_restricted_value_does_not_pass_while_oned_is_unreachable():
    class UnreachableOned(StubOned):
        def call(self, method):
            raise OneError("no answer")

    with pytest.raises(OneError):
        filtered_arguments("vm.attach", 1, "DISK=[DISK_TYPE=RBD]", oned=UnreachableOned())


def test_saving_a_vm_drops_inherited_attributes_but_keeps_template_limits():
    """Saving a VM as a template copies attributes from its networks and datastores.

    The filter drops these for an ordinary user, but not for an admin. The stored template has the
    bandwidth limit once, so it is kept once.
    """
    oned = StubOned(template_as_xml({"NIC": {"NETWORK": "a", "INBOUND_AVG_BW": "10"}}))
    nic = 'NIC=[NETWORK=a,CONF="x=y",FILTER_IP_SPOOFING=YES,INBOUND_AVG_BW=10,MODEL=virtio]\n'
    text = f"{nic}{nic}DISK=[IMAGE_ID=3,POOL_NAME=one,CACHE=none]\n{SAVED_VM_MARKER}"
    assert templates.read(filtered_arguments("template.update", 1, text, 1, oned=oned)[1]) == [
        ("NIC", {"NETWORK": "a", "INBOUND_AVG_BW": "10", "MODEL": "virtio"}),
        ("NIC", {"NETWORK": "a", "MODEL": "virtio"}),
        ("DISK", {"IMAGE_ID": "3", "CACHE": "none"}),
        ("SAVED_TEMPLATE_ID", "0"),
    ]
    assert (
        filtered_arguments("template.update", 1, text, 1, oned=StubOned(is_admin=True))[1] == text
    )


def test_vm_save_still_refuses_bad_values_and_other_updates_are_unchanged():
    """An update saves a VM only if it appends (last argument 1) and has the marker."""
    with pytest.raises(RejectionError, match="DISK/FS must be"):
        filtered_arguments("template.update", 1, f'DISK=[FS="$(id)"]\n{SAVED_VM_MARKER}', 1)
    for arguments in ((1, "NIC=[MTU=1]", 1), (1, f"NIC=[MTU=1]\n{SAVED_VM_MARKER}", 0)):
        assert filtered_arguments("template.update", *arguments) == arguments


@pytest.mark.parametrize("key", ["LVM_THIN_ENABLE", "SPARSE", "TARGET", "DEV_PREFIX"])
def test_disk_values_read_by_transfer_drivers_must_be_single_words(key):
    assert filtered_arguments("vm.attach", 1, f"DISK=[IMAGE_ID=1,{key}=vdb]")
    for value in ("$(id)", "a;b", "a b", "a\n", "-x"):
        with pytest.raises(RejectionError, match=f"DISK/{key} must be"):
            filtered_arguments(
                "vm.attach", 1, template_as_xml({"DISK": {"IMAGE_ID": "1", key: value}})
            )


@pytest.mark.parametrize(
    "attributes", [{"TARGET": "$(id)"}, {"DEV_PREFIX": "$(id)"}, {"SERIAL": {"SIZE": "$(id)"}}]
)
def test_unsafe_image_attributes_that_a_disk_would_inherit_are_refused(attributes):
    with pytest.raises(RejectionError):
        filtered_arguments("image.update", 1, template_as_xml(attributes))


def test_volatile_disk_copied_unchanged_from_the_template_is_accepted():
    disk = template_as_xml({"DISK": {"TYPE": "fs", "SIZE": "1", "SAVE": "NO"}})
    assert filtered_arguments(
        "template.instantiate",
        *disk_call_arguments("template.instantiate", disk),
        oned=StubOned(disk),
    )


def test_authentication_failure_is_reported_instead_of_a_bad_value():
    class WithoutDatabase(StubOned):
        def call(self, method):
            raise RefusedError("no", "", AUTHENTICATION, "User couldn't be authenticated")

    with pytest.raises(RejectionError, match="couldn't be authenticated"):
        filtered_arguments("vm.attach", 1, "DISK=[DISK_TYPE=RBD]", oned=WithoutDatabase())

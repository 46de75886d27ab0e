"""What the filter lets users say about disks and images; tests/opennebula/real_user.py has oned."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from b2ct.node.client import AUTHENTICATION, AUTHORIZATION, OneError, RefusedError
from b2ct.node.programs.guard import templates
from b2ct.node.programs.guard.calls import Call
from b2ct.node.programs.guard.devices import with_safe_devices
from b2ct.node.programs.guard.values import RejectionError
from tests.support.node.filter_calls import template_as_text, template_as_xml

#: Each call that takes a VM's disks, with ``None`` in the place of the template.
WITH_DISKS = {
    "vm.allocate": (None, False),
    "vm.attach": (1, None),
    "vm.update": (1, None, 1),
    "template.allocate": (None,),
    "template.update": (1, None, 1),
    "template.instantiate": (1, "web", False, None, False),
    "vrouter.instantiate": (9, 1, 1, "router", False, None),
}
NOT_PLAIN = ("ext4;id", "$(id)", "ext4\nid", "raw ", "1 2", "1\n", "-1", "1e9", "\u0661", "9" * 20)
SAVED = "SAVED_TEMPLATE_ID=0\n"


class Oned:
    """Answers the filter's two questions: who is an admin, and what object 1 has now."""

    def __init__(self, stored: str = "<TEMPLATE/>", *, is_admin: bool = False) -> None:
        self.stored = stored
        self.is_admin = is_admin

    def call(self, method):
        assert method == "one.acl.info"
        if not self.is_admin:
            raise RefusedError("no", "", AUTHORIZATION, "no")

    def info(self, method, number):
        if number != 1:
            raise RefusedError("no", "", AUTHORIZATION, "no")
        return ElementTree.fromstring(f"<OBJECT>{self.stored}</OBJECT>")


def passed(method, *arguments, oned=None, login="ada:her-own"):
    call = Call(f"one.{method}", login, arguments)
    return with_safe_devices(call, lambda _: oned or Oned()).arguments


def with_disk(method, text):
    return [text if argument is None else argument for argument in WITH_DISKS[method]]


@pytest.mark.parametrize("method", WITH_DISKS)
@pytest.mark.parametrize("key", ["FS", "FORMAT", "SIZE"])
def test_no_text_of_a_user_reaches_a_driver_s_script(method, key):
    for value in NOT_PLAIN:
        for text in (
            template_as_xml({"DISK": {key: value}}),
            template_as_text({"disk": {key.lower(): value}}),
        ):
            with pytest.raises(RejectionError, match=f"the attribute DISK/{key} must be "):
                passed(method, *with_disk(method, text))


@pytest.mark.parametrize("method", WITH_DISKS)
@pytest.mark.parametrize("key", ["DISK_TYPE", "POOL_NAME", "CEPH_HOST", "CEPH_USER", "CEPH_CONF"])
def test_users_do_not_choose_the_storage_of_a_disk(method, key):
    text = f"DISK=[TYPE=fs,SIZE=1]\nDISK=[TYPE=fs,SIZE=1,{key}=RBD]"
    with pytest.raises(RejectionError, match=f"only admins may set DISK/{key}"):
        passed(method, *with_disk(method, text))


@pytest.mark.parametrize("method", WITH_DISKS)
@pytest.mark.parametrize("key", ["SOURCE", "CLONE", "PERSISTENT", "SAVE", "IMAGE_ID"])
def test_a_volatile_disk_does_not_pose_as_an_image(method, key):
    for kind in ({"TYPE": "fs"}, {"type": " Swap\n"}, {"TYPE": "0", "type": "FS"}):
        text = template_as_xml({"DISK": {**kind, "SIZE": "1", key: "one/one-5"}})
        with pytest.raises(RejectionError, match=f"only admins may set a volatile DISK/{key}"):
            passed(method, *with_disk(method, text))
    assert passed(method, *with_disk(method, f"DISK=[IMAGE=a,{key}=1]\nDISK=[TYPE=fs,SIZE=1]"))


@pytest.mark.parametrize("key", ["FS", "FORMAT", "MD5", "SHA1"])
@pytest.mark.parametrize("value", [*NOT_PLAIN, "save_as", "0" * 32 + " -n", "0" * 40 + "\n"])
def test_nor_the_script_that_creates_an_image(key, value):
    for call in (
        ("image.allocate", template_as_xml({key: value}), 1),
        ("image.update", 1, template_as_xml({key: value})),
    ):
        with pytest.raises(RejectionError, match=f"the attribute {key} must be "):
            passed(*call)


def test_what_the_forms_offer_passes_without_a_question():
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
def test_a_value_may_stay_as_an_admin_has_set_it(method):
    oned = Oned(template_as_xml({"DISK": {"FS": "btrfs", "POOL_NAME": "fast"}}))
    same = with_disk(method, "DISK=[FS=btrfs,POOL_NAME=fast,SIZE=9]")
    assert list(passed(method, *same, oned=oned)) == same
    for other in ("DISK=[POOL_NAME=other]", "DISK=[CEPH_USER=fast]", "DISK=[FS=btrfs]" * 2):
        with pytest.raises(RejectionError):
            passed(method, *with_disk(method, other), oned=oned)


@pytest.mark.parametrize("template", [2, "1", True, [1]])
def test_a_template_that_the_user_cannot_read_grants_nothing(template):
    oned = Oned(template_as_xml({"DISK": {"FS": "btrfs"}}))
    with pytest.raises(RejectionError):
        passed("template.update", template, "DISK=[FS=btrfs]", oned=oned)


def test_admins_are_exempt_but_not_a_call_without_a_login():
    arguments = (1, "DISK=[DISK_TYPE=RBD]")
    admin = Oned(is_admin=True)
    assert passed("vm.attach", *arguments, oned=admin) == arguments
    with pytest.raises(RejectionError):
        passed("vm.attach", *arguments, oned=admin, login="")


@pytest.mark.parametrize("app", ["2", "1x", "01", " 2", "-1", "9" * 30, "1\nFROM_APP=2"])
def test_an_image_comes_only_from_an_appliance_that_the_user_may_read(app):
    assert passed("image.allocate", "FROM_APP=1", 1)
    with pytest.raises(RejectionError, match="FROM_APP must be"):
        passed("image.allocate", f"from_app={app}", 1)
    with pytest.raises(RejectionError, match="FROM_APP must be"):
        passed("image.allocate", "FROM_APP=1", 1, login="")


def test_a_silent_oned_lets_nothing_pass():
    class Silent(Oned):
        def call(self, method):
            raise OneError("no answer")

    with pytest.raises(OneError):
        passed("vm.attach", 1, "DISK=[DISK_TYPE=RBD]", oned=Silent())


def test_a_saved_vm_loses_what_it_has_inherited_and_keeps_its_template_s_limits():
    oned = Oned(template_as_xml({"NIC": {"NETWORK": "a", "INBOUND_AVG_BW": "10"}}))
    nic = 'NIC=[NETWORK=a,CONF="x=y",FILTER_IP_SPOOFING=YES,INBOUND_AVG_BW=10,MODEL=virtio]\n'
    text = f"{nic}{nic}DISK=[IMAGE_ID=3,POOL_NAME=one,CACHE=none]\n{SAVED}"
    assert templates.read(passed("template.update", 1, text, 1, oned=oned)[1]) == [
        ("NIC", {"NETWORK": "a", "INBOUND_AVG_BW": "10", "MODEL": "virtio"}),
        ("NIC", {"NETWORK": "a", "MODEL": "virtio"}),
        ("DISK", {"IMAGE_ID": "3", "CACHE": "none"}),
        ("SAVED_TEMPLATE_ID", "0"),
    ]
    assert passed("template.update", 1, text, 1, oned=Oned(is_admin=True))[1] == text


def test_saving_excuses_no_value_and_other_updates_lose_nothing():
    with pytest.raises(RejectionError, match="DISK/FS must be"):
        passed("template.update", 1, f'DISK=[FS="$(id)"]\n{SAVED}', 1)
    for arguments in ((1, "NIC=[MTU=1]", 1), (1, f"NIC=[MTU=1]\n{SAVED}", 0)):
        assert passed("template.update", *arguments) == arguments


@pytest.mark.parametrize("key", ["LVM_THIN_ENABLE", "SPARSE", "TARGET", "DEV_PREFIX"])
def test_the_other_values_that_transfer_drivers_read_are_single_words(key):
    assert passed("vm.attach", 1, f"DISK=[IMAGE_ID=1,{key}=vdb]")
    for value in ("$(id)", "a;b", "a b", "a\n", "-x"):
        with pytest.raises(RejectionError, match=f"DISK/{key} must be"):
            passed("vm.attach", 1, template_as_xml({"DISK": {"IMAGE_ID": "1", key: value}}))


@pytest.mark.parametrize(
    "attributes", [{"TARGET": "$(id)"}, {"DEV_PREFIX": "$(id)"}, {"SERIAL": {"SIZE": "$(id)"}}]
)
def test_a_disk_inherits_no_such_text_from_a_user_s_image(attributes):
    with pytest.raises(RejectionError):
        passed("image.update", 1, template_as_xml(attributes))


def test_an_admin_s_volatile_disk_may_be_sent_back():
    disk = template_as_xml({"DISK": {"TYPE": "fs", "SIZE": "1", "SAVE": "NO"}})
    assert passed("template.instantiate", *with_disk("template.instantiate", disk), oned=Oned(disk))


def test_a_refused_login_is_not_blamed_on_a_value():
    class WithoutDatabase(Oned):
        def call(self, method):
            raise RefusedError("no", "", AUTHENTICATION, "User couldn't be authenticated")

    with pytest.raises(RejectionError, match="couldn't be authenticated"):
        passed("vm.attach", 1, "DISK=[DISK_TYPE=RBD]", oned=WithoutDatabase())

"""What the guard's allow list lets users send; tests/opennebula/real_*.py use the real oned."""

from __future__ import annotations

import base64
import io
import random
import tarfile
import time

import pytest

from b2ct.model.opennebula.lines import LINES
from b2ct.shared.node.client import AUTHORIZATION, OneError
from b2ct.shared.node.programs.guard import templates
from b2ct.shared.node.programs.guard.forms import form_of
from b2ct.shared.node.programs.guard.table import PASSWORD, Table, TableError
from b2ct.shared.node.programs.guard.values import RejectionError
from tests.opennebula.upstream_names import unclassified
from tests.support.node.allow_list import TABLE, StubOned, filtered_arguments, site_text
from tests.support.node.filter_calls import in_any_syntax, template_as_xml
from tests.support.node.odd_attributes import MARKER, odd_attribute

SAVED_VM_MARKER = "SAVED_TEMPLATE_ID=0\n"
APPEND = 1


def sent_template(method, *arguments, **options):
    """Return the attributes of the last template that oned would get in a call."""
    position = max(
        position
        for position, rule in TABLE.methods[f"one.{method}"].parameters.items()
        if rule in TABLE.places
    )
    return templates.read(filtered_arguments(method, *arguments, **options)[position - 1])


def owning(stored, owner=2, **objects):
    """Return an oned whose template 1 has these attributes, and belongs to ada by default."""
    return StubOned(template_1=f"<UID>{owner}</UID>{template_as_xml(stored)}", **objects)


def instantiate(overrides="", **options):
    """Return the overrides that oned would get, without the empty ones."""
    sent = sent_template("template.instantiate", 1, "web", False, overrides, False, **options)
    return [attribute for attribute in sent if attribute[1]]


@pytest.mark.parametrize("line", LINES)
def test_every_parameter_of_every_release_line_has_a_form_or_a_place(line):
    table = Table(site_text(line))
    rules = {rule for method in table.methods.values() for rule in method.parameters.values()}
    assert len(table.methods) > 290
    assert all(form_of(rule) for rule in rules - table.places.keys() - {PASSWORD})


def test_each_release_line_has_only_its_own_methods_and_keys():
    old = Table(site_text("6.10"))
    for call, message in (
        (("vm.vmgroupadd", 1, 1, "web"), "the method one.vm.vmgroupadd is not on"),
        (("vm.allocate", "FEATURES=[GIC=3]"), "FEATURES/GIC is not on"),
    ):
        assert filtered_arguments(*call)
        with pytest.raises(RejectionError, match=message):
            filtered_arguments(*call, table=old)


def test_no_unknown_key_or_odd_value_passes_any_method_that_takes_a_template():
    """Each case is refused with the attribute's name, or oned gets it without the marker."""
    rng = random.Random(107)
    targets = [
        (name.removeprefix("one."), position, rule)
        for name, method in TABLE.methods.items()
        for position, rule in method.parameters.items()
        if method.kind == "user" and rule in TABLE.places and rule != "labels"
    ]
    kinds = ("vm", "image", "vn", "vntemplate", "secgroup", "vrouter", "vmgroup", "document")
    oned = StubOned(**{f"{kind}_1": "" for kind in (*kinds, "marketapp", "user", "group")})
    refused_paths = set()
    for _ in range(6000):
        method, position, place = rng.choice(targets)
        path, attributes = odd_attribute(rng, TABLE, place)
        arguments = [*[1] * (position - 1), in_any_syntax(rng, attributes)]
        try:
            assert MARKER not in str(filtered_arguments(method, *arguments, oned=oned)), attributes
        except RejectionError as rejection:
            assert path.partition("/")[0] in str(rejection) and MARKER not in str(rejection)
            refused_paths.add((place, path))
    assert len(refused_paths) > 1000


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("OS=[KERNEL=/marker]", "only admins may set OS/KERNEL"),
        ("OS=[FIRMWARE=/marker]", "OS/FIRMWARE must be BIOS or UEFI or "),
        ("OS=[KERNEL_DS_SOURCE=/marker]", "only admins may set OS/KERNEL_DS_SOURCE"),
        ("NIC=[NETWORK=a,SCRIPT=/marker]", "only admins may set NIC/SCRIPT"),
        ("NIC=[NETWORK=a,IP6_LINK=fe80::1]", "only admins may set NIC/IP6_LINK"),
        ("NIC=[NETWORK=a,FLOATING_ONLY=yes]", "only admins may set NIC/FLOATING_ONLY"),
        ("NIC=[NETWORK=a,NEW=1]", "NIC/NEW is not on this site's allow list"),
        ("NIC_DEFAULT=[SECURITY_GROUPS=7]", "NIC_DEFAULT/SECURITY_GROUPS is not on"),
        ("NIC=[NETWORK_MODE=dummy]", "NIC/NETWORK_MODE must be network or auto"),
        ("NIC=[MODEL=virtio]", "a NIC needs a NETWORK or NETWORK_ID"),
        ("NIC=[]", "a NIC needs a NETWORK or NETWORK_ID"),
        ("TPM_STATE=bWFya2Vy", "only admins may set TPM_STATE"),
        ("TPM_STATE=[A=1]", "TPM_STATE must be a single value"),
        ("DISK=marker", "DISK must be a section"),
        ("HISTORY_RECORDS=[HISTORY=1]", "only admins may set HISTORY_RECORDS/HISTORY"),
        ("DISK=[TYPE=fs,SIZE=1,POOL_NAME=a]", "only admins may set DISK/POOL_NAME"),
        ('DISK=[TYPE=" Swap",SIZE=1,SOURCE=a]', "DISK/TYPE must be"),
        ("DISK=[TYPE=Swap,SIZE=1,IMAGE_ID=1]", "a volatile disk cannot have DISK/IMAGE_ID"),
        ('CONTEXT=[TARGET="$LABEL"]', "CONTEXT/TARGET must be a device"),
        ("CONTEXT=[FILES_DS=/marker]", "CONTEXT/FILES_DS must be files such as"),
        ('CONTEXT=[FILES_DS="$FILE[IMAGE=\\"a b\\"]"]', "CONTEXT/FILES_DS must be files such as"),
        ("DISK=[IMAGE_ID=2,IMAGE=own]", "Not authorized for image 2"),
        ("NIC=[NETWORK_MODE=AUTO,NETWORK_ID=2]", "Not authorized for vn 2"),
        ("NIC=[NETWORK_MODE=auto,SECURITY_GROUPS=2]", "Not authorized for secgroup 2"),
    ],
)
def test_a_new_vm_is_refused_with_the_attribute_and_the_reason(text, message):
    for call in (("vm.allocate", text), ("template.instantiate", 1, "", False, f"{text} A=1")):
        if call[0] == "template.instantiate" and text == "NIC=[]":
            continue  # this only removes the template's NICs
        with pytest.raises(RejectionError, match=message):
            filtered_arguments(*call)


@pytest.mark.parametrize(
    ("method", "arguments", "message"),
    [
        ("vm.later", [1], "the method one.vm.later is not on this site's allow list"),
        ("backupjob.allocate", ["BACKUP_VMS=7"], "only admins may call one.backupjob.allocate"),
        ("vm.attach", [1, "DISK=[IMAGE_ID=2,IMAGE=own]"], "Not authorized for image 2"),
        ("vm.attachnic", [1, "NIC=[NETWORK_MODE=auto,NETWORK_ID=2]"], "auto only for the NIC of"),
        ("vm.attachnic", [1, "<T><NIC><network_id/><MODEL>a</MODEL></NIC></T>"], "needs a NETWORK"),
        ("vm.rename", [1, "a`b"], "parameter 2 must be at most 128 characters"),
        ("image.allocate", ["PATH=ssh://marker/a", 1], "PATH must be a file that you upload, or"),
        ("image.allocate", ['PATH="http://a/b\'c"', 1], "PATH must be"),
        ("image.allocate", ["PATH=/var/tmp/../marker", 1], "PATH must be"),
        ("image.allocate", ["FROM_BACKUP_DS=100", 1], "only admins may set FROM_BACKUP_DS"),
        ("image.allocate", ["FROM_APP=2", 1], "FROM_APP must be the ID of an appliance"),
        ("image.allocate", ['NAME="a b" TYPE=context', 1], "NAME must be a file name"),
        ("image.update", [1, "ANY=[SOURCE=a]"], "ANY must be a single value"),
        ("image.rename", [3, "a b"], "the name of a file must be a file name"),
        ("vm.allocate", ['CONTEXT=[FILES_DS="$FILE[IMAGE_ID=3]"]'], "context file 3 must be a"),
        ("image.restore", [1, 1, 'NAME="a\\"b"'], "NAME must be at most 128"),
        ("vm.schedadd", [1, "SCHED_ACTION=[ACTION=backup,ARGS=7]"], "authorized for datastore 7"),
        ("vm.schedupdate", [1, 0, "SCHED_ACTION=[ARGS=7]"], "ARGS needs its ACTION"),
        ("secgroup.allocate", ["RULE=[PROTOCOL=TCP]" * 251], "at most 250 rules"),
        ("secgroup.allocate", ["RULE=[PROTOCOL=TCP,MAC=a]"], "RULE/MAC is not on"),
    ],
)
def test_other_calls_are_refused_with_their_reason(method, arguments, message):
    oned = StubOned(image_3="<NAME>old name</NAME><TYPE>5</TYPE>")
    with pytest.raises(RejectionError, match=message):
        filtered_arguments(method, *arguments, oned=oned)


def test_ordinary_templates_pass_unchanged_without_a_query():
    text = """NAME="città 1" CPU=.5 MEMORY=512 MY_LABEL="<a> & 'b' $c" MINE=[ANY="x;y"]
        OS=[ARCH=x86_64,BOOT="disk0,nic0",FIRMWARE=uefi,KERNEL=""] GRAPHICS=[TYPE=VNC,PASSWD="a$ b"]
        DISK=[TYPE=fs,SIZE=1536.5,FORMAT=qcow2,FS=xfs] DISK=[IMAGE="debian 13",IMAGE_UNAME=a@b.c]
        NIC=[NETWORK=public,DNS="10.0.0.1 ::1",SECURITY_GROUPS="0,100"] NIC=[NETWORK_MODE=auto]
        CONTEXT=[NETWORK=YES,KEY="$USER[SSH_PUBLIC_KEY]",FILES_DS="$FILE[IMAGE=\\"init.sh\\"]"]"""
    oned = StubOned()
    assert sent_template("vm.allocate", text, oned=oned) == templates.read(text)
    assert filtered_arguments("image.allocate", 'PATH="https://a.example/b%20c?d=e&f=g"', oned=oned)
    assert oned.queries == []


@pytest.mark.parametrize(
    "path", ["DISK/ISCSI_IQN", "DISK/RBD_FORMAT", "DISK/RECOVERY_SNAPSHOT_FREQ", "NIC/IP_LINK_CONF"]
)
def test_what_drivers_put_into_scripts_is_for_admins_only(path):
    section, key = path.split("/")
    with pytest.raises(RejectionError, match=f"only admins may set {path}"):
        filtered_arguments("vm.allocate", f"{section}=[{key}=1]")


def test_a_console_cannot_decline_its_password():
    sent = sent_template(
        "vm.allocate", "<T><graphics><random_passwd>NO</random_passwd></graphics></T>"
    )
    assert sent == [("GRAPHICS", {"RANDOM_PASSWD": "YES"})]


@pytest.mark.parametrize("owner", [0, 2])
def test_a_stored_template_that_declines_a_console_password_gets_one(owner):
    stored = {"GRAPHICS": {"TYPE": "VNC", "RANDOM_PASSWD": "NO"}}
    sent = instantiate(oned=owning(stored, owner))
    assert sent == [("GRAPHICS", {"TYPE": "VNC", "RANDOM_PASSWD": "YES"})]


def test_what_oned_adds_to_a_disk_from_an_image_is_dropped_except_for_admins():
    text = "DISK=[IMAGE_ID=1,SOURCE=/marker,POOL_NAME=one,CACHE=none]"
    assert sent_template("vm.attach", 1, text) == [("DISK", {"IMAGE_ID": "1", "CACHE": "none"})]
    admin = StubOned(is_admin=True)
    assert sent_template("vm.attach", 1, text, oned=admin) == templates.read(text)


def test_a_form_may_send_back_each_value_of_an_admins_template_once():
    oned = owning({"DISK": {"TYPE": "fs", "FS": "btrfs", "POOL_NAME": "fast"}}, owner=0)
    text = "DISK=[TYPE=fs,FS=btrfs,POOL_NAME=fast,SIZE=9]"
    assert instantiate(text, oned=oned) == templates.read(text)
    for changed in ("DISK=[TYPE=fs,POOL_NAME=other]", "DISK=[TYPE=fs,CEPH_USER=fast]", text * 2):
        with pytest.raises(RejectionError):
            instantiate(changed, oned=oned)


@pytest.mark.parametrize(
    "stored", [{"OS": {"KERNEL": "/marker"}}, {"TPM_STATE": "bWFya2Vy"}, {"TPM": {"MODEL": "a'"}}]
)
def test_a_template_stored_earlier_starts_only_with_values_that_an_admin_wrote(stored):
    with pytest.raises(RejectionError, match="in the template 1, "):
        filtered_arguments("template.instantiate", 1, "", oned=owning(stored))
    assert instantiate(oned=owning(stored, owner=9)) == []
    admin_template = template_as_xml(stored)[len("<TEMPLATE>") : -len("</TEMPLATE>")]
    assert instantiate(oned=owning(stored, admin_templates=admin_template)) == []


def test_a_virtual_router_starts_from_the_template_that_was_checked():
    router = {"vrouter_9": "<TEMPLATE><TEMPLATE_ID>1</TEMPLATE_ID></TEMPLATE>"}
    call = ("vrouter.instantiate", 9, 1, -1, "", False, "")
    assert filtered_arguments(*call, oned=owning({}, **router))[2] == 1
    with pytest.raises(RejectionError, match="in the template 1, only admins"):
        filtered_arguments(*call, oned=owning({"OS": {"KERNEL": "/marker"}}, **router))


def test_a_template_saved_earlier_starts_without_the_addresses_that_oned_derives():
    oned = owning({"NIC": {"NETWORK": "a", "IP6_LINK": "fe80::1"}})
    assert instantiate("CPU=1", oned=oned) == [("CPU", "1"), ("NIC", {"NETWORK": "a"})]
    assert instantiate("NIC=[NETWORK=a,IP6_LINK=fe80::1]", oned=oned) == [("NIC", {"NETWORK": "a"})]


def test_a_user_cannot_swap_the_sections_of_a_template_after_its_check():
    """oned reads the template again, so the call repeats each section that names an object."""
    oned = owning({"DISK": {"IMAGE_ID": "1"}})
    sent = sent_template("template.instantiate", 1, "", oned=oned)
    absent = ("CONTEXT", "NIC", "NIC_ALIAS", "PCI", "SCHED_ACTION")
    assert sent == [("DISK", {"IMAGE_ID": "1"}), *((name, {}) for name in absent)]


def test_a_user_who_may_edit_an_admins_template_cannot_add_a_foreign_image():
    assert filtered_arguments("template.update", 1, "DISK=[IMAGE_ID=2]", oned=owning({}))
    with pytest.raises(RejectionError, match="Not authorized for image 2"):
        filtered_arguments("template.update", 1, "DISK=[IMAGE_ID=2]", oned=owning({}, owner=0))


def test_an_admins_value_for_one_network_cannot_be_moved_to_another():
    nic = {"NETWORK": "a", "NETWORK_UNAME": "oneadmin", "NETWORK_ID": "0"}
    oned = owning({"NIC": nic | {"FILTER_IP_SPOOFING": "NO"}}, owner=0)
    for same in ("NETWORK_ID=0", "NETWORK=a,NETWORK_UNAME=oneadmin"):
        assert instantiate(f"NIC=[{same},FILTER_IP_SPOOFING=NO]", oned=oned)
    for other in ("NETWORK_ID=1,NETWORK=a,NETWORK_UNAME=oneadmin", "NETWORK=a"):
        with pytest.raises(RejectionError, match="only admins may set NIC/FILTER_IP_SPOOFING"):
            instantiate(f"NIC=[{other},FILTER_IP_SPOOFING=NO]", oned=oned)


def test_a_router_stored_earlier_gives_its_vms_only_its_leases():
    def start(overrides="", **nic):
        oned = owning({}, vrouter_9=template_as_xml({"NIC": {"NETWORK_ID": "0", **nic}}))
        return sent_template("vrouter.instantiate", 9, 1, 1, "", False, overrides, oned=oned)

    floating = {"FLOATING_IP": "yes", "VROUTER_IP": "10.0.0.1", "AR_ID": "0"}
    assert ("NIC", {"NETWORK_ID": "0"}) in start("NIC=[NETWORK_ID=0,FLOATING_IP=yes]", **floating)
    for nic in ({"MODEL": "a<b"}, {"VROUTER_IP": "10.0.0.1"}, floating | {"VROUTER_IP": "a<b"}):
        with pytest.raises(RejectionError, match="in the virtual router, "):
            start(**nic)


def test_a_stored_template_names_another_users_image_only_if_it_is_an_admins():
    stored = {"DISK": {"IMAGE_ID": "2"}}
    with pytest.raises(RejectionError, match="Not authorized for image 2") as refusal:
        instantiate(oned=owning(stored))
    assert refusal.value.code == AUTHORIZATION
    assert instantiate("DISK=[IMAGE_ID=2,SIZE=9]", oned=owning(stored, owner=0))
    with pytest.raises(RejectionError, match="Not authorized for image 3"):
        instantiate("DISK=[IMAGE_ID=3]", oned=owning(stored, owner=0))


def test_nothing_is_taken_for_stored_while_oned_is_unreachable():
    class UnreachableOned(StubOned):
        def info(self, *_):
            raise OneError("no answer")

    with pytest.raises(OneError):
        instantiate(oned=UnreachableOned())


def test_saving_a_vm_drops_inherited_attributes_but_keeps_template_limits():
    """The stored template has the bandwidth limit once, so it is kept once."""
    oned = owning({"NIC": {"NETWORK": "a", "INBOUND_AVG_BW": "10"}})
    nic = 'NIC=[NETWORK=a,CONF="x=y",FILTER_IP_SPOOFING=YES,INBOUND_AVG_BW=10,MODEL=virtio]\n'
    text = f"{nic}{nic}DISK=[IMAGE_ID=3,POOL_NAME=one,CACHE=none]\n{SAVED_VM_MARKER}"
    assert sent_template("template.update", 1, text, APPEND, oned=oned) == [
        ("NIC", {"NETWORK": "a", "INBOUND_AVG_BW": "10", "MODEL": "virtio"}),
        ("NIC", {"NETWORK": "a", "MODEL": "virtio"}),
        ("DISK", {"IMAGE_ID": "3", "CACHE": "none"}),
        ("SAVED_TEMPLATE_ID", "0"),
    ]
    for arguments in (
        (f"DISK=[FS=btrfs]\n{SAVED_VM_MARKER}", APPEND),
        (f"NIC=[MTU=1]\n{SAVED_VM_MARKER}", 0),
    ):
        with pytest.raises(RejectionError):
            filtered_arguments("template.update", 1, *arguments)


def tpm_state(name="tpm/tpm2/tpm2-00.permall", kind=tarfile.REGTYPE, suffix=b""):
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w:gz", format=tarfile.GNU_FORMAT) as archive:
        member = tarfile.TarInfo(name)
        member.type = kind
        archive.addfile(member)
    return base64.b64encode(stream.getvalue() + suffix).decode()


def test_only_the_restore_driver_may_name_a_backup_and_a_tpm_state():
    image = 'PATH="rsync://100//0:ab12/var/lib/one/datastores/100/7/ab12/disk.0.0" FROM_BACKUP_DS=1'
    vm = f'TPM_STATE="{tpm_state()}"'
    for method, text in (("image.allocate", image), ("template.allocate", vm)):
        assert sent_template(method, text, is_restore=True) == templates.read(text)
        with pytest.raises(RejectionError):
            filtered_arguments(method, text)
    assert instantiate(oned=owning({"TPM_STATE": tpm_state()})) == []


@pytest.mark.parametrize(
    "state",
    [
        tpm_state("marker"),
        tpm_state("tpm/../marker"),
        tpm_state("tpm/marker", tarfile.SYMTYPE),
        tpm_state(suffix=base64.b64decode(tpm_state("marker"))),
    ],
    ids=["beside", "above", "link", "second stream"],
)
def test_a_restore_drops_a_tpm_state_with_anything_but_its_own_files(state):
    assert sent_template("template.allocate", f'TPM_STATE="{state}"', is_restore=True) == []


def test_a_restore_keeps_restricted_values_only_for_an_admin_whose_template_has_them():
    text = "NIC=[NETWORK=a,MAC=02:00:00:00:00:01] CREATED_BY=2 EMULATOR=/site OS=[KERNEL=/marker]"
    for is_admin, kept in ((False, []), (True, [("EMULATOR", "/site")])):
        oned = StubOned(is_admin=is_admin, admin_templates="<EMULATOR>/site</EMULATOR>")
        sent = sent_template("template.allocate", text, oned=oned, is_restore=True)
        assert sent == [("NIC", {"NETWORK": "a"}), *kept]


RESERVATION = {
    "vn_0": template_as_xml({"SECURITY_GROUPS": "100"}),
    "vn_1": "<PARENT_NETWORK_ID>0</PARENT_NETWORK_ID>"
    + template_as_xml({"VLAN_ID": "7", "SECURITY_GROUPS": "0,100", "DNS": "10.0.0.1"})
    + "<AR_POOL><AR><AR_ID>0</AR_ID><VLAN_ID>8</VLAN_ID><GATEWAY>10.0.0.1</GATEWAY></AR></AR_POOL>",
}


def test_a_reservation_keeps_its_wiring_and_its_parents_security_groups():
    def update(text, method="vn.update"):
        return sent_template(method, 1, text, oned=StubOned(**RESERVATION))

    kept = [("SECURITY_GROUPS", "0,100"), ("VLAN_ID", "7")]
    assert update("NOTE=a") == [("NOTE", "a"), *kept]
    assert update('VLAN_ID="" SECURITY_GROUPS=""') == kept
    appended = sent_template("vn.update", 1, 'VLAN_ID=""', APPEND, oned=StubOned(**RESERVATION))
    assert appended == kept[:1]
    assert update("SECURITY_GROUPS=100")[0] == ("SECURITY_GROUPS", "100")
    assert update('AR=[AR_ID=0,DNS="::1"]', "vn.update_ar") == [
        ("AR", {"AR_ID": "0", "VLAN_ID": "8", "DNS": "::1"})
    ]
    for text, message in (
        ("SECURITY_GROUPS=0", "keeps the SECURITY_GROUPS of its parent"),
        ("BRIDGE_TYPE=openvswitch", "only admins may set BRIDGE_TYPE"),
        ("DNS=[SCRIPT=/marker]", "DNS must be a single value"),
    ):
        with pytest.raises(RejectionError, match=message):
            update(text)


@pytest.mark.parametrize(
    ("attributes", "packed", "message"),
    [
        ("TYPE=VMTEMPLATE APPTEMPLATE64", "OS=[KERNEL=/marker]", "only admins may set OS/KERNEL"),
        ("VMTEMPLATE64", "EMULATOR=/marker", "in VMTEMPLATE64, only admins may set EMULATOR"),
        ("APPTEMPLATE64", "SOURCE=/marker", "in APPTEMPLATE64, only admins may set SOURCE"),
        ("VMTEMPLATE64", 'NOTE="a\\"', "ends in a backslash"),
    ],
)
def test_an_appliance_carries_only_what_its_author_may_send(attributes, packed, message):
    def encoded(text):
        return f'{attributes}="{base64.b64encode(text.encode()).decode()}"'

    assert filtered_arguments("marketapp.allocate", encoded("DEV_PREFIX=vd"), 1)
    with pytest.raises(RejectionError, match=message):
        filtered_arguments("marketapp.allocate", encoded(packed), 1)


def test_a_token_ends_and_cannot_create_a_longer_one_or_a_password():
    expiry = int(time.time()) + 600
    token = f"<TOKEN>short</TOKEN><EXPIRATION_TIME>{expiry}</EXPIRATION_TIME>"
    oned = StubOned(user_own=f"<ID>2</ID><LOGIN_TOKEN>{token}</LOGIN_TOKEN>")
    assert filtered_arguments("user.login", "ada", "", 86400, -1, oned=oned)[2] == 86400
    with_token = {"oned": oned, "login": "ada:short"}
    assert 0 < filtered_arguments("user.login", "ada", "", 86400, -1, **with_token)[2] <= 600
    for lifetime_s in (-1, 32 * 86400):
        with pytest.raises(RejectionError, match="a token lasts at most"):
            filtered_arguments("user.login", "ada", "", lifetime_s, -1, oned=oned)
    with pytest.raises(RejectionError, match="a login token cannot set your password"):
        filtered_arguments("user.passwd", 2, "another one", **with_token)


def test_a_sites_choices_extend_the_shipped_ones():
    table = Table(site_text("7.4", {"vm/OS/FIRMWARE": "/site/own.fd"}))
    for firmware in ("/site/own.fd", "/usr/share/OVMF/OVMF_CODE.fd"):
        assert filtered_arguments("vm.allocate", f"OS=[FIRMWARE={firmware}]", table=table)


def test_a_sites_own_entries_extend_the_list_and_leave_oneds_restrictions():
    table = Table(site_text("7.4", {"vm/NIC/MTU": "int", "one.host.update": "user"}))
    assert filtered_arguments("vm.allocate", "NIC=[NETWORK=a,MTU=9000]", table=table)
    assert filtered_arguments("host.update", 1, "A=1", table=table)
    with pytest.raises(RejectionError, match="NIC/MTU must be a whole number"):
        filtered_arguments("vm.allocate", "NIC=[NETWORK=a,MTU=a]", table=table)
    shipped, own = (
        set(one.restricted_attributes()["VM_RESTRICTED_ATTR"]) for one in (TABLE, table)
    )
    assert shipped - own == {"NIC/MTU"}


@pytest.mark.parametrize(
    ("name", "rule", "message"),
    [
        ("NIC/MTU", "int", "neither an attribute such as vm/NIC/MTU"),
        ("vm/NIC/*", "text", "neither an attribute"),
        ("vm/NIC/MTU", "integer", "integer is not a form"),
        ("vm/NIC/MTU", "int\n* : text", "must be a form"),
        ("one.host.update", "yes", "must be user or admin"),
        ("one.host.later", "user 2=nothing", "nothing is not a form"),
    ],
)
def test_a_malformed_entry_of_a_site_is_refused(name, rule, message):
    with pytest.raises(TableError, match=message):
        site_text("7.4", {name: rule})


def test_the_comparison_with_upstreams_source_finds_what_a_new_release_starts_to_read(tmp_path):
    """`make real-source-test` runs it on the real source trees."""
    for name, text in {
        "vmm/LibVirtDriverKVM.cc": """get_attribute(vm, host, cluster, "OS", "ARCH", arch);
            get_attribute(vm, host, cluster, "NEW_OPTIONS", options);
            disk[i]->vector_value("NEW_KEY");""",
        "vmm_mad/remotes/kvm/deploy": "xpath VM/USER_TEMPLATE/NEW_STATE /VM/TEMPLATE/CONTEXT/NEW",
    }.items():
        (tmp_path / "src" / name).parent.mkdir(parents=True)
        (tmp_path / "src" / name).write_text(text)
    assert unclassified(tmp_path, TABLE).keys() == {
        *("vm/NEW_OPTIONS", "vm/DISK/NEW_KEY", "vm/NEW_STATE", "vm/CONTEXT/NEW"),
    }


@pytest.mark.parametrize(
    "attributes",
    [{"CONTEXT": {"TARGET-": MARKER}}, {"CONTEXT": {"éTARGET": MARKER}}, {"OS.": {"KERNEL": "/a"}}],
    ids=["end", "beginning", "section"],
)
def test_a_label_cannot_become_a_known_name_when_it_is_written_as_text(attributes):
    """oned's text syntax skips the characters that only XML allows in a name."""
    with pytest.raises(RejectionError):
        filtered_arguments("template.allocate", template_as_xml(attributes))
    with pytest.raises(RejectionError, match="in the template 1, "):
        instantiate(oned=owning(attributes))


@pytest.mark.parametrize(
    "stored",
    [
        {"CONTEXT": {"cost-centre": "7", "città": "Torino"}},
        {"DISK": {"IMAGE": "a", "image_id": "2"}},
    ],
    ids=["labels", "ignored key"],
)
def test_the_repeated_sections_of_a_template_keep_their_spelling(stored):
    assert instantiate("CPU=1", oned=owning(stored)) == [("CPU", "1"), *stored.items()]


def test_an_admins_value_for_one_network_is_not_for_a_network_that_the_scheduler_chooses():
    def nic(rest):
        return f"NIC=[NETWORK_ID=0,FILTER_IP_SPOOFING=NO,{rest}]"

    oned = owning({"NIC": {"NETWORK_ID": "0", "FILTER_IP_SPOOFING": "NO"}}, owner=0, vn_0="")
    assert instantiate(nic("NETWORK_MODE=network"), oned=oned)
    with pytest.raises(RejectionError, match="only admins may set NIC/FILTER_IP_SPOOFING"):
        instantiate(nic("NETWORK_MODE=Auto"), oned=oned)
    automatic = {"NETWORK_MODE": "auto", "SCHED_REQUIREMENTS": "ID=0", "FILTER_IP_SPOOFING": "NO"}
    oned = owning({"NIC": automatic}, owner=0, vn_0="")
    assert instantiate(nic('NETWORK_MODE=auto,SCHED_REQUIREMENTS="ID=0"'), oned=oned)
    with pytest.raises(RejectionError, match="only admins may set NIC/FILTER_IP_SPOOFING"):
        instantiate(nic('NETWORK_MODE=auto,SCHED_REQUIREMENTS="ID=1"'), oned=oned)


def test_a_network_template_stored_earlier_is_refused_with_a_ranges_own_vlan():
    """oned adds the ranges of a call to the stored ones, so a call cannot replace them."""
    stored = template_as_xml({"AR": {"TYPE": "IP4", "SIZE": "1", "VLAN_ID": "7"}})
    with pytest.raises(RejectionError, match="in the template 1, only admins may set AR/VLAN_ID"):
        filtered_arguments("vntemplate.instantiate", 1, "", "", oned=StubOned(vntemplate_1=stored))


def test_each_term_of_a_search_has_a_name_or_a_value():
    """oned reads the first part of each term without counting the parts."""
    for search in ("", "web", "VM.NAME=my web& VM.TEMPLATE.CPU=1", "VM.NAME="):
        assert filtered_arguments("vmpool.info", -2, -1, -1, -1, search)
    for search in ("=", "a& =="):
        with pytest.raises(RejectionError, match="parameter 5 must be a search"):
            filtered_arguments("vmpool.infoextended", -2, -1, -1, -1, search)


@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        ("template.allocate", ['CPU_MODEL=[MODEL=host-passthrough,FEATURES="vmx, sse4.2"]']),
        ("vm.attachnic", [1, "NIC_ALIAS=[NETWORK=a,PARENT=NIC0,EXTERNAL=NO]"]),
    ],
)
def test_values_that_fireedge_composes_pass_unchanged(method, arguments):
    assert sent_template(method, *arguments) == templates.read(arguments[-1])
    assert "NIC_ALIAS/EXTERNAL" not in TABLE.restricted_attributes()["VM_RESTRICTED_ATTR"]


def test_the_backup_form_may_send_back_what_oned_keeps_outside_the_template():
    oned = StubOned(
        vm_1="<BACKUPS><BACKUP_CONFIG><INTERACTIVE>NO</INTERACTIVE></BACKUP_CONFIG></BACKUPS>"
    )
    text = "BACKUP_CONFIG=[KEEP_LAST=3,LAST_INCREMENT_ID=-1,INTERACTIVE=NO]"
    sent = sent_template("vm.updateconf", 1, text, APPEND, oned=oned)
    assert sent == [("BACKUP_CONFIG", {"KEEP_LAST": "3"})]
    with pytest.raises(RejectionError, match="only admins may set BACKUP_CONFIG/INTERACTIVE"):
        filtered_arguments("vm.updateconf", 1, "BACKUP_CONFIG=[INTERACTIVE=YES]", oned=oned)


def test_the_blank_vlan_of_a_form_does_not_replace_that_of_a_network_template():
    oned = StubOned(vntemplate_1=f"<UID>0</UID>{template_as_xml({'VLAN_ID': '7'})}")
    sent = sent_template("vntemplate.instantiate", 1, "a", 'VLAN_ID=" " DNS=::1', oned=oned)
    assert sent == [("DNS", "::1")]
    with pytest.raises(RejectionError, match="only admins may set VLAN_ID"):
        filtered_arguments("vntemplate.instantiate", 1, "a", 'VLAN_ID=" 8"', oned=oned)


@pytest.mark.parametrize("name", ["DISK", "NIC", "NIC_ALIAS", "PCI", "SCHED_ACTION"])
def test_an_override_that_skips_the_check_of_a_stored_section_also_removes_it(name):
    """Python turns a dotless i into I, and oned does not."""
    spelling = name.replace("I", "\N{LATIN SMALL LETTER DOTLESS I}")
    overrides = f"<T><{spelling}><![CDATA[]]></{spelling}></T>"
    oned = owning({name: {"NAME": "unchecked"}})
    sent = sent_template("template.instantiate", 1, "", False, overrides, oned=oned)
    assert (name, "") in sent

"""Tests of the kickstart linter: faulty kickstarts and the message expected for each."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from b2ct.load.vault import Secrets
from b2ct.model import Kind, Site
from b2ct.render import render_node
from b2ct.render.el import text_problems
from tests.support.installers.cases import rendered_kickstart

pytestmark = pytest.mark.integration

VALID_KICKSTART = rendered_kickstart("almalinux-9", Kind.CONTROL).text
CENTOS7_KICKSTART = rendered_kickstart("centos-7", Kind.CONTROL).text
ROOT_HASH = f'"$6$saltsalt${"root":x<86}"'

#: Each entry has the text to replace, its replacement, and part of the expected message.
FAULTY_EDITS = [
    # pykickstart itself, with warnings as errors
    ("selinux --enforcing", "selinux --enforce", "unrecognized arguments: --enforce"),
    ("skipx", "skipy", "Unknown command: skipy"),
    ("timezone Europe/Rome --utc", "timezone Europe/Rome --isUtc", "deprecated"),
    ("logvol / --vgname=b2ct", "logvol / --vgroup=b2ct", "are required: --vgname"),
    ("repo --name=AppStream", "repo", "required"),
    ("skipx", "network --nonsense", "unrecognized arguments: --nonsense"),
    ("skipx", "auth --enableshadow", "use authselect instead"),
    ("skipx", "install", "install"),
    # disks
    ("skipx", "clearpart --all", "clearpart erases a disk that no script has checked"),
    ("skipx", "zerombr", "zerombr erases a disk that no script has checked"),
    ("skipx", "clearpart --all --drives=sda", "clearpart erases a disk that no script"),
    ("skipx", "ignoredisk --only-use=sda", "--only-use=sda can be the USB key"),
    ("skipx", "part /x --size=1 --ondisk=/dev/nvme0n1", "--ondisk=/dev/nvme0n1 can be the"),
    (
        "skipx",
        "part /x --size=1 --ondisk=disk/by-id/usb-Stick",
        "is a USB device, like the USB",
    ),
    ("--only-use=@{disk}", "--only-use=sdb", "ignoredisk names another disk than the one"),
    ("--initlabel --drives=@{disk}", "--initlabel", "clearpart takes every disk"),
    ("    guard_disks\n", "", "%pre writes clearpart without asking whether"),
    # includes
    ("%include /tmp/b2ct/network.ks", "%include /tmp/net.ks", "no %pre script writes this file"),
    ("        put storage.ks \\", "        put store.ks \\", "%include /tmp/b2ct/storage.ks: no"),
    ("skipx", "%include https://x.example/y.ks", "from the network: that server decides"),
    # secrets
    (
        f"rootpw --iscrypted {ROOT_HASH}",
        "rootpw secret",
        "the password of root stands here in plain",
    ),
    (f"rootpw --iscrypted {ROOT_HASH}", "rootpw --plaintext secret", "the password of root stands"),
    (f"rootpw --iscrypted {ROOT_HASH}", "rootpw --iscrypted secret", "is marked as a hash, but"),
    (f"rootpw --iscrypted {ROOT_HASH}", 'rootpw --iscrypted "$1$a$b"', "is of a weak kind"),
    ("user --name=ada", "user --name=eve --password=x\nuser --name=ada", "the password of eve"),
    ("--iscrypted --password=", "--password=", "the password of ada stands here in plaintext"),
    ("skipx", "bootloader --password=x --boot-drive=a", "boot loader's password stands here"),
    ("skipx", "part /x --size=9 --encrypted --passphrase=y", "disk's passphrase stands here"),
    ("skipx", "network --device=wlan0 --essid=x --wpakey=12345678", "a wireless key stands here"),
    ("R=${B2CT_ROOT-}\nrm -f", "echo root:pw | chpasswd\nrm -f", "a script holds a password"),
    ("R=${B2CT_ROOT-}\nrm -f", "echo pw | passwd --stdin root\nrm -f", "a script holds a password"),
    ("R=${B2CT_ROOT-}\nrm -f", "useradd -p pw x\nrm -f", "a script holds a password"),
    ("R=${B2CT_ROOT-}\nrm -f", "# -----BEGIN OPENSSH PRIVATE KEY-----\nrm -f", "private key"),
    # network
    (
        "=@{nic:eno1},@{nic:eno2}",
        "=@{nic:eno1},@{nic:eno9}",
        "eno9 is not a NIC of this",
    ),
    (
        "--device=bond0 --bondslaves",
        "--device=eth7 --bond",
        "eth7 is not a NIC of this",
    ),
    ("--onboot=yes --activate", "--onboot=yes", "no network line has --activate"),
    # packages
    ("@^minimal-environment", "@^minimal-environmant", "no environment minimal-environmant"),
    ("@^minimal-environment", "@^minimal-environmant", "did you mean minimal-environment?"),
    ("\nchrony\n", "\n@virtualisation-host\n", "no package group virtualisation-host"),
    ("url --url=https://", "url --url=http://", "the installer checks no package signature"),
    ("baseurl=https://repo.alma", "baseurl=http://repo.alma", "http://repo.almalinux.org"),
    ("repo --name=AppStream", "repo --noverifyssl --name=AppStream", "any server that answers"),
    ("gpgcheck=1 ", "gpgcheck=0 ", "switches the signature check of packages off"),
    ("sslverify=1", "sslverify=0", "switches the check of certificates off"),
    ("'baseurl=https://", "'baseurl=http://", "adds a repository without encryption"),
    # the system
    ("selinux --enforcing", "selinux --disabled", "SELinux is switched off"),
    ("selinux --enforcing\n", "", "the command selinux is missing"),
    ("R=${B2CT_ROOT-}\nrm -f", "setenforce 0\nrm -f", "a script switches SELinux off"),
    ("firewall --enabled", "firewall --disabled", "the firewall is switched off"),
    ("lang en_US.UTF-8\n", "", "the installer will ask for the language: lang is missing"),
    (f"rootpw --iscrypted {ROOT_HASH}\n", "", "the installer will ask for root's password"),
    # scripts
    ("%pre --erroronfail", "%pre", "continues when %pre fails"),
    ("%post --erroronfail", "%post", "continues when %post fails"),
    ("/root/anaconda-ks.cfg", "/root/else", "no %post script removes the copies"),
    ("skipx", "# {{ view.name }}", "a template's marker is left in the text"),
    ("skipx", "# {% if x %}", "a template's marker is left in the text"),
]


@pytest.mark.parametrize(("old", "new", "expected"), FAULTY_EDITS)
def test_linter_reports_each_faulty_edit_with_expected_message(old, new, expected):
    """Line 0 stands for the whole file, and is allowed only when something is missing."""
    assert old in VALID_KICKSTART
    text = VALID_KICKSTART.replace(old, new)
    problems = text_problems("x.ks", text, 9)
    messages = [str(problem) for problem in problems]
    assert any(expected in message for message in messages), messages
    for problem in problems:
        assert problem.file == "x.ks"
        assert 0 <= problem.line <= len(text.splitlines())
        assert (
            problem.line > 0
            or "is missing" in problem.message
            or "no " in problem.message
            or ("without asking" in problem.message)
        )


@pytest.mark.parametrize(
    ("old", "new", "marker"),
    [
        ("skipx", "skipy", "skipy"),
        ("timezone Europe/Rome --utc", "timezone Europe/Rome --isUtc", "--isUtc"),
        ("--vgname=b2ct --name=swap", "--vgname=b2ct", "logvol swap"),
        ("@^minimal-environment", "@^minimum", "@^minimum"),
        ("gpgcheck=1 ", "gpgcheck=0 ", "gpgcheck=0"),
        ("@{nic:eno1},@{nic:eno2}", "@{nic:eno1},@{nic:eno9}", "eno9"),
        ("=@{disk} --timeout=5", "=@{disk} --timeout=five", "--timeout=five"),
    ],
)
def test_problem_line_number_points_to_faulty_line_in_kickstart(old, new, marker):
    """The reported line must contain ``marker``, also inside a fragment that %pre writes."""
    text = VALID_KICKSTART.replace(old, new)
    lines = text.splitlines()
    problems = [problem for problem in text_problems("x.ks", text, 9) if problem.line]
    assert problems
    for problem in problems:
        assert marker in lines[problem.line - 1], problem


@pytest.mark.parametrize("dialog_call", ["        last_screen && break\n", "    run_dialog\n"])
def test_site_kickstart_without_confirmation_dialog_is_reported(dialog_call):
    """The kickstart for the whole site may erase a disk only after the dialog's last screen."""
    site_kickstart = rendered_kickstart("almalinux-9", None).text
    assert dialog_call in site_kickstart
    (problem,) = text_problems("x.ks", site_kickstart.replace(dialog_call, ""), 9)
    assert "%pre writes clearpart without asking whether" in problem.message


@pytest.mark.parametrize("inexact_id", ["*", "wwn-1,sda", "wwn-1|wwn-2", "../by-path/pci-1"])
def test_unchecked_clearpart_is_allowed_only_for_exact_disk_ids(inexact_id):
    """No %pre script checks the disk here, so ``ignoredisk`` must name exactly one by its ID."""

    def erase_problems(disks):
        commands = f"ignoredisk --only-use=/dev/disk/by-id/{disks}\nclearpart --all"
        problems = text_problems("their.ks", FOREIGN_KICKSTART.replace("bootloader", commands), 9)
        return [problem for problem in problems if "erases a disk" in problem.message]

    assert erase_problems(inexact_id)
    assert not erase_problems("wwn-1")


def test_linter_reports_several_problems_in_one_run():
    """The indexes pick five different faults. The first two replace the same line."""
    text = VALID_KICKSTART
    for old, new, _ in (
        FAULTY_EDITS[1],
        FAULTY_EDITS[5],
        FAULTY_EDITS[17],
        FAULTY_EDITS[32],
        FAULTY_EDITS[38],
    ):
        text = text.replace(old, new, 1)
    assert len(text_problems("x.ks", text, 9)) >= 4


def test_el9_command_is_reported_when_linted_as_el7():
    """EL 9 accepts ``timesource``, but EL 7 does not."""
    assert any(
        "timesource" in str(problem) for problem in text_problems("x.ks", VALID_KICKSTART, 7)
    )


def test_https_mirror_is_reported_for_el6_installer():
    """The mirror's URL is on two lines of the kickstart, and each is reported."""
    text = rendered_kickstart("centos-6", Kind.CONTROL).text.replace(
        "http://mirror", "https://mirror"
    )
    (first, second) = text_problems("x.ks", text, 6)
    assert "opens the network by itself for http:// only" in first.message
    assert first.line and second.line


def test_package_environment_of_other_release_is_reported():
    text = CENTOS7_KICKSTART.replace("@^minimal\n", "@^minimal-environment\n")
    assert any("EL 7 has no environment minimal-environment" in str(problem)
               for problem in text_problems("x.ks", text, 7))  # fmt: skip


def test_same_vlan_defined_twice_is_reported():
    """A VLAN may repeat its parent's device name, but the same VLAN may not appear twice."""
    line = "network --device=bond0 --vlanid=9 --noipv4 --noipv6"
    text = VALID_KICKSTART.replace("skipx", f"{line}\n{line}")
    assert any("bond0 has already been defined" in str(problem)
               for problem in text_problems("x.ks", text, 9))  # fmt: skip


FOREIGN_KICKSTART = """\
# A kickstart that b2ct did not write.
text
url --url=https://mirror.example.org/9
lang en_US.UTF-8
keyboard us
timezone UTC
rootpw --lock
selinux --enforcing
firewall --enabled
network --activate
%include /tmp/part.ks
bootloader
%packages
@core
%end
%pre --erroronfail
echo "ignoredisk --only-use=vda" > /tmp/part.ks
%end
%post --erroronfail
rm -f /root/anaconda-ks.cfg
%end
"""


def test_foreign_kickstart_is_reported_only_for_missing_partitions():
    """A kickstart that b2ct did not write is not blamed for lacking b2ct's own scripts."""
    (problem,) = text_problems("their.ks", FOREIGN_KICKSTART, 9)
    assert "ask for the partitions: autopart or part or partition is missing" in problem.message


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("> /tmp/part.ks", "> /tmp/other.ks", "their.ks:11: %include /tmp/part.ks: no %pre"),
        ("bootloader", "clearpart --all", "clearpart takes every disk, the USB key included"),
        ("bootloader", "autopart", "autopart takes every disk, the USB key included"),
        ("network --activate", "", "no network line has --activate"),
    ],
)
def test_linter_reports_faulty_edits_of_foreign_kickstart(old, new, expected):
    messages = [
        str(problem)
        for problem in text_problems("their.ks", FOREIGN_KICKSTART.replace(old, new), 9)
    ]
    assert any(expected in message for message in messages), messages


@settings(max_examples=60)
@given(st.text(st.characters(codec="utf-8"), max_size=300), st.sampled_from([6, 7, 8, 9, 10]))
def test_linter_does_not_crash_on_arbitrary_text(text, major):
    for problem in text_problems("x.ks", text, major):
        assert str(problem).startswith("x.ks")


@settings(max_examples=40)
@given(data=st.data())
def test_linter_does_not_crash_on_removed_and_inserted_lines(data):
    lines = VALID_KICKSTART.splitlines()
    start = data.draw(st.integers(0, len(lines)))
    stop = data.draw(st.integers(start, min(len(lines), start + 60)))
    insert_at = data.draw(st.integers(0, len(lines)))
    mixed = [*lines[:start], *lines[stop:]]
    mixed[insert_at:insert_at] = data.draw(st.lists(st.sampled_from(lines), max_size=5))
    for problem in text_problems("x.ks", "\n".join(mixed), 9):
        assert 0 <= problem.line <= len(mixed)


#: Texts that the model accepts in free-text fields, chosen to escape from a line or an argument.
HOSTILE_TEXT = st.text(
    st.characters(exclude_categories=("Cc", "Cs", "Zl", "Zp"), exclude_characters=":\"'\\$`"),
    max_size=30,
) | st.sampled_from(["; reboot", "%end", "#x", "--lock --x", "*", "@{disk}", "{{ x }}", "| a"])


@settings(max_examples=25)
@given(comment=HOSTILE_TEXT)
def test_admin_full_name_cannot_inject_kickstart_lines_or_options(comment, example_site):
    """For any full name, the line count stays the same and the name parses as one value."""
    admin = example_site.site.admins[0].model_copy(update={"full_name": comment})
    site_section = example_site.site.model_copy(update={"admins": (admin,)})
    site = Site.model_construct(**{**dict(example_site), "site": site_section})
    node = site.resolved["control1"]
    from pykickstart.parser import KickstartParser
    from pykickstart.version import makeVersion

    text = render_node(site, node, Secrets("site")).text
    assert text.count("\n") == render_node(example_site, node, Secrets("site")).text.count("\n")
    handler = makeVersion("RHEL9")
    KickstartParser(handler, missingIncludeIsFatal=False).readKickstartFromString(text)
    assert handler.user.userList[0].gecos == comment
    assert handler.user.userList[0].lock

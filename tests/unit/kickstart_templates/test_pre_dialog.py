"""The dialog with a machine that the site file does not know, typed for real."""

from __future__ import annotations

import pytest

from tests.el.cases import INSTALLER_ANSWERS, UNKNOWN_SERVER_IP
from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.cases import rendered_kickstart
from tests.support.installers.dialog import (
    EVERY_SHELL_SLOW_TIMEOUTS,
    InstallerDialog,
    pre_script_with_timeout,
    render_with_questions,
)
from tests.support.installers.network_manager import anaconda_keyfiles, rejected_keyfiles

pytestmark = pytest.mark.integration

EVERY_SHELL = pytest.mark.parametrize("shell", SHELLS)
MAC = "52:54:00:aa:bb:cc"


@pytest.fixture
def console(fake_server):
    """An unknown machine with two cards and one blank disk, on a serial console."""
    fake_server.nic("eno1", MAC, link=False)
    fake_server.nic("eno2", "52:54:00:aa:bb:cd")
    fake_server.key()
    fake_server.cmdline("console=ttyS0,115200n8")
    fake_server.program("arping", "exit 0")
    return fake_server.console("ttyS0")


def blank_disk(machine):
    machine.disk("nvme0n1", 894, model="KIOXIA CD6", serial="K1")


@pytest.fixture
def talk(console):
    return InstallerDialog(console)


def refused_by_network_manager(machine):
    """What NetworkManager refuses of an unknown machine's network, installing and installed."""
    folder = machine.root / "tmp/b2ct/root/etc/NetworkManager/system-connections"
    installed = {path.name: path.read_text() for path in folder.iterdir()}
    assert installed
    return rejected_keyfiles(anaconda_keyfiles(machine.written("network.ks"), 9) | installed)


@EVERY_SHELL
def test_every_answer_typed(fake_server, talk, site_ks, shell):
    blank_disk(fake_server)
    fake_server.disk("sda", 1000, rotational=True, model="ST1000", serial="Z1")
    fake_server.start(script(site_ks, "%pre"), shell)
    talk.expect_output("This server is not in the site file of example.", "serial number UNKNOWN01")
    talk.role("1")
    talk.name("head-7")
    talk.expect_output(
        "eno1, MAC 52:54:00:aa:bb:cc, no link", "eno2, MAC 52:54:00:aa:bb:cd, link up"
    )
    talk.network("2", "2")
    talk("Address [10.20.0.2]: ", "10.20.0.77")
    talk.expect_output("Asking the network whether 10.20.0.77 is in use")
    talk("Gateway (none: no default route) [10.20.0.1]: ", "10.20.0.254")
    talk("Name servers (commas between them) [192.0.2.53]: ", "192.0.2.1 192.0.2.2")
    talk.expect_output((
"1) nvme0n1: KIOXIA CD6, serial K1, 894.0 GiB (959 GB); on it: nothing: it is blank"
),
               "2) sda: ST1000, serial Z1")  # fmt: skip
    talk("Number [", "2")
    talk.expect_output(
        "Install head-7.cloud.example.org as control, on network service through NIC eno2",
        "with address 10.20.0.77, gateway 10.20.0.254, name servers 192.0.2.1,192.0.2.2",
        "on disk sda, which is blank:",
        "model ST1000, serial Z1, 1000.0 GiB (1073 GB)",
        "on it now: nothing: it is blank",
    )
    talk("Install? (yes, or no to begin again) [yes]: ", "yes")
    assert fake_server.finish() == 0, fake_server.log()
    if shell != "busybox":  # it takes its own arping, wherever PATH leads
        assert "arping -D -q -c 2 -w 4 -I eno2 10.20.0.77" in fake_server.calls()
    assert fake_server.written("network.ks") == (
        "network --hostname=head-7.cloud.example.org\n"
        "network --device=eno2 --bootproto=static --ip=10.20.0.77 --netmask=255.255.255.0"
        " --nameserver=192.0.2.1,192.0.2.2 --noipv6 --mtu=9000 --onboot=yes --activate"
        " --gateway=10.20.0.254\n"
    )
    assert fake_server.written("storage.ks").startswith("ignoredisk --only-use=sda\n")
    keyfile = fake_server.written(
        "root/etc/NetworkManager/system-connections/b2ct-eno2.nmconnection"
    )
    assert "mac-address=52:54:00:aa:bb:cd" in keyfile
    assert "address1=10.20.0.77/24\ngateway=10.20.0.254\ndns=192.0.2.1;192.0.2.2;" in keyfile
    assert refused_by_network_manager(fake_server) == {}
    assert '"node": "head-7"' in fake_server.written("root/etc/b2ct/installed.json")
    assert fake_server.written("packages.ks").startswith("@^minimal-environment\n")


@EVERY_SHELL_SLOW_TIMEOUTS
def test_nobody_answers_a_blank_machine(fake_server, talk, site_ks, shell):
    blank_disk(fake_server)
    fake_server.start(pre_script_with_timeout(site_ks), shell)
    talk.expect_output(
        "No answer within 1 seconds, using: 2", "No answer within 1 seconds, using: yes"
    )
    assert fake_server.finish() == 0, fake_server.log()
    assert "--hostname=hypervisor-aabbcc.cloud.example.org" in fake_server.written("network.ks")
    assert "--device=eno2 --bootproto=dhcp" in fake_server.written("network.ks")
    assert "@^virtualization-host-environment" in fake_server.written("packages.ks")


@EVERY_SHELL_SLOW_TIMEOUTS
def test_nobody_answers_and_the_disk_has_data(fake_server, talk, site_ks, shell):
    blank_disk(fake_server)
    fake_server.partition("nvme0n1", 1, 900000)
    fake_server.start(pre_script_with_timeout(site_ks), shell)
    talk.expect_output("AND ERASE DISK nvme0n1:", "model KIOXIA CD6, serial K1, 894.0 GiB (959 GB)",
               "on it now: nvme0n1p1 unknown content, 878.9 GiB",
               "Type yes to ERASE this disk", "Nobody agreed to erase disk nvme0n1.",
               "Press Enter to leave the installer.")  # fmt: skip
    talk.console.send("\n")
    assert fake_server.finish() == 1
    assert not (fake_server.root / "tmp/b2ct/storage.ks").exists()


@pytest.mark.parametrize("answer", ["y", "YES", "no", "", "yes please"])
def test_data_is_lost_by_a_full_yes_only(fake_server, talk, site_ks, answer):
    blank_disk(fake_server)
    fake_server.partition("nvme0n1", 1, 900000)
    fake_server.start(script(site_ks, "%pre"))
    for say in (answer, "yes"):
        talk.role()
        talk.name()
        talk.network()
        talk.disk()
        talk("anything else to begin again: ", say)
    assert fake_server.finish() == 0, fake_server.log()
    assert fake_server.log().count("AND ERASE DISK") == 2


@pytest.mark.slow
def test_typing_ahead_is_no_consent(fake_server, talk, site_ks):
    blank_disk(fake_server)
    fake_server.partition("nvme0n1", 1, 900000)
    fake_server.start(pre_script_with_timeout(site_ks, 3))
    talk.expect_output("Number [2]: ")
    talk.console.send("\n\n\n\n\nyes\nyes\nyes\n")
    talk.expect_output("Type yes to ERASE this disk", "Nobody agreed")


def test_wrong_answers_are_asked_again(fake_server, talk, site_ks):
    blank_disk(fake_server)
    fake_server.start(script(site_ks, "%pre"))
    for wrong in ("0", "3", "two", "99999999999999999999", "-1", "$(reboot)"):
        talk.role(wrong)
        talk.expect_output("Please type a number from 1 to 2.")
    talk.role("2")
    for wrong in ("Node", "-a", "a-", "a_b", "123", "x" * 64, "a b", "`id`", "a.b", "é"):
        talk.name(wrong)
        talk.expect_output("Use lower-case letters")
    talk.name("node1")
    talk.expect_output(
        "node1 is in site.yml, but this server does not match it.", "b2ct.node=node1"
    )
    talk.name("x" * 63)
    talk.network("", "2")
    for wrong, said in (
        ("10.20.0", "is not an IPv4 address"),
        ("10.20.0.256", "is not an IPv4 address"),
        ("10.20.0.010", "is not an IPv4 address"),
        ("10.20.1.5", "is not an address for a host on 10.20.0.0/24"),
        ("10.20.0.0", "is not an address for a host on"),
        ("10.20.0.255", "is not an address for a host on"),
        ("10.20.0.1", "site.yml already uses 10.20.0.1 for something else"),
        ("10.20.0.5", "site.yml already uses 10.20.0.5 for something else"),
        ("10.20.0.21", "site.yml already uses 10.20.0.21 for something else"),
    ):
        talk("Address [", wrong)
        talk.expect_output(said)
    talk("Address [", "10.20.0.99")
    for wrong in ("10.20.1.1", "x", "10.20.0.0"):
        talk("Gateway", wrong)
        talk.expect_output("is not an address of 10.20.0.0/24.")
    talk("Gateway", "none")
    for wrong in ("x", "1.2.3", "192.0.2.1,x", "2001:db8::1", "192.0.2.1, 2001:db8::1"):
        talk("Name servers", wrong)
        talk.expect_output("Please type IPv4 addresses", "this server gets no IPv6 address")
    talk("Name servers", "")
    talk.disk("")
    talk("Install?", "")
    assert fake_server.finish() == 0, fake_server.log()
    network = fake_server.written("network.ks")
    assert "--ip=10.20.0.99 " in network and "--gateway" not in network
    assert "\ngateway=" not in fake_server.written(
        "root/etc/NetworkManager/system-connections/b2ct-eno2.nmconnection"
    )


class TestProbe:
    """Whether an address is in use is asked of the network, with what the installer has."""

    def to_address(self, talk, answer):
        talk.role()
        talk.name()
        talk.network("2", "2")
        talk("Address [", answer)

    def finish(self, machine, talk):
        talk("Gateway")
        talk("Name servers")
        talk.disk()
        talk("Install?")
        assert machine.finish() == 0, machine.log()

    def test_arping_hears_somebody(self, fake_server, talk, site_ks):
        blank_disk(fake_server)
        fake_server.program("arping", 'case "$*" in *10.20.0.77) exit 1 ;; esac; exit 0')
        fake_server.start(script(site_ks, "%pre"))
        self.to_address(talk, "10.20.0.77")
        talk.expect_output("Another host answers for 10.20.0.77.")
        talk("Address [10.20.0.78]: ")
        self.finish(fake_server, talk)
        assert "--ip=10.20.0.78 " in fake_server.written("network.ks")

    @pytest.mark.parametrize(("exit_code", "taken"), [(0, True), (1, False)])
    def test_ping_where_there_is_no_arping(self, fake_server, talk, site_ks, exit_code, taken):
        blank_disk(fake_server)
        (fake_server.root / "bin/arping").unlink()
        fake_server.program("ping", f'case "$*" in *10.20.0.77) exit {exit_code} ;; esac; exit 1')
        fake_server.start(script(site_ks, "%pre"), "dash", without=("arping", "ping"))
        self.to_address(talk, "10.20.0.77")
        if taken:
            talk.expect_output("Another host answers for 10.20.0.77.")
            talk("Address [10.20.0.78]: ")
        self.finish(fake_server, talk)
        assert "ping -c 1 -W 2 -I eno2 10.20.0.77" in fake_server.calls()

    def test_neither_is_said(self, fake_server, talk, site_ks):
        blank_disk(fake_server)
        (fake_server.root / "bin/arping").unlink()
        fake_server.start(script(site_ks, "%pre"), "dash", without=("arping", "ping"))
        self.to_address(talk, "10.20.0.77")
        talk.expect_output(
            "The installer has neither arping nor ping: whether 10.20.0.77 is in use"
        )
        self.finish(fake_server, talk)

    @pytest.mark.slow
    def test_every_suggestion_is_in_use_and_nobody_is_there(self, fake_server, talk, site_ks):
        blank_disk(fake_server)
        fake_server.program("arping", "exit 1")
        fake_server.start(pre_script_with_timeout(site_ks, 2))
        talk.role()
        talk.name()
        talk.network("2", "2")
        talk.expect_output("No free address was found, and nobody answered.")


def test_several_disks_and_nobody_there(fake_server, talk, site_ks):
    blank_disk(fake_server)
    fake_server.disk("nvme1n1", 894)
    fake_server.start(pre_script_with_timeout(site_ks))
    talk.expect_output("Number [none]: ", "Several disks are possible, and nobody chose one.")


def test_no_disk_will_do(fake_server, talk, site_ks):
    fake_server.disk("sda", 10)
    fake_server.start(pre_script_with_timeout(site_ks))
    talk.expect_output("No disk of this server is suitable;", "sda: ssd", "10.0 GiB",
               "sdz: ssd, Flash Voyager", "never: this installer runs from it")  # fmt: skip


def test_no_card(fake_server, site_ks):
    fake_server.key()
    fake_server.cmdline("console=ttyS0")
    talk = InstallerDialog(fake_server.console("ttyS0"))
    fake_server.program("sleep", "exit 0")
    fake_server.start(pre_script_with_timeout(site_ks))
    talk.expect_output("The installer found no NIC in this server.")


def test_the_answers_of_make_el_test_fit_the_prompts(fake_server, site_ks):
    fake_server.nic("eno1", "52:54:00:99:00:00")
    fake_server.key()
    fake_server.disk("nvme0n1", 894)
    fake_server.program("arping", "exit 0")
    fake_server.cmdline("console=ttyS1 console=ttyS0")
    fake_server.console("ttyS1")
    console = fake_server.console("ttyS0").expect
    fake_server.start(script(site_ks, "%pre"))
    for prompt, answer in INSTALLER_ANSWERS:
        console.expect(prompt)
        console.send(f"{answer}\n")
    assert fake_server.finish() == 0, fake_server.log()
    assert f"--ip={UNKNOWN_SERVER_IP} " in fake_server.written("network.ks")
    assert fake_server.written("node") == "stranger\n"


def test_no_questions_allowed(fake_server, talk, site_data):
    blank_disk(fake_server)
    fake_server.start(pre_script_with_timeout(render_with_questions(site_data)))
    talk.expect_output("This server is not in the site file of example, and install.ask allows no",
               f"eno1 has MAC {MAC};", "Press Enter")  # fmt: skip


def test_only_the_disk_is_asked(fake_server, talk, site_data):
    blank_disk(fake_server)
    fake_server.start(script(render_with_questions(site_data, "disk"), "%pre"))
    talk.disk("1")
    talk("Install?")
    assert fake_server.finish() == 0, fake_server.log()
    assert "Which role" not in fake_server.log() and "Host name" not in fake_server.log()
    assert "--bootproto=dhcp" in fake_server.written("network.ks")
    assert refused_by_network_manager(fake_server) == {}


def test_the_disk_is_not_asked_and_not_guessed(fake_server, talk, site_data):
    blank_disk(fake_server)
    fake_server.disk("nvme1n1", 894)
    fake_server.start(pre_script_with_timeout(render_with_questions(site_data, "role")))
    talk.expect_output(
        "Several disks are possible, and install.ask does not allow asking which one to use."
    )


@pytest.mark.slow
def test_a_known_machine_can_be_asked(fake_server, talk, site_ks):
    fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
    fake_server.cmdline("b2ct.ask=1 console=ttyS0")
    blank_disk(fake_server)
    fake_server.start(pre_script_with_timeout(site_ks))
    talk.expect_output("Which role should this server have?")
    assert fake_server.finish() == 0, fake_server.log()


def test_tagged_service_network(fake_server, talk, site_data):
    site_data["networks"]["service"]["vlan"] = 20
    blank_disk(fake_server)
    fake_server.start(script(render_with_questions(site_data, "network"), "%pre"))
    talk.network("2", "2")
    talk("Address [", "10.20.0.77")
    talk.expect_output("The network is tagged: whether 10.20.0.77 is in use could not be checked.")
    talk("Gateway")
    talk("Name servers")
    talk("Install?")
    assert fake_server.finish() == 0, fake_server.log()
    assert "--device=eno2 --vlanid=20 --interfacename=eno2.20 " in fake_server.written("network.ks")
    assert "parent=eno2" in fake_server.written(
        "root/etc/NetworkManager/system-connections/b2ct-eno2.20.nmconnection"
    )
    assert refused_by_network_manager(fake_server) == {}


def test_a_site_without_an_ipv4_name_server(fake_server, talk, site_data):
    """The machine gets an IPv4 address: DHCP names a server, or a person does."""
    site_data["site"]["dns"]["servers"] = ["2001:db8::53"]
    blank_disk(fake_server)
    text = script(render_with_questions(site_data, "network"), "%pre")
    question = "        ask 'Name servers"
    assert question in text
    fake_server.start(text.replace(question, f"        ASK_TIMEOUT=1\n{question}"))
    talk.network("2", "2")
    talk("Address [", "10.20.0.77")
    talk("Gateway")
    talk.expect_output("site.yml names no IPv4 name server, and nobody typed one.")


@pytest.mark.parametrize("release", ["centos-6", "centos-7"])
def test_legacy_releases_get_ifcfg_files(fake_server, talk, release):
    blank_disk(fake_server)
    fake_server.installer = f"el{release[-1]}"
    fake_server.start(script(rendered_kickstart(release, None), "%pre"))
    talk.role()
    talk.name("old")
    talk.network("2", "2")
    talk("Address [", "10.20.0.77")
    talk("Gateway")
    talk("Name servers", "192.0.2.1 192.0.2.2")
    talk.disk()
    talk("Install?")
    assert fake_server.finish() == 0, fake_server.log()
    ifcfg = fake_server.written("root/etc/sysconfig/network-scripts/ifcfg-eno2")
    assert "HWADDR=52:54:00:aa:bb:cd\n" in ifcfg and "\nDNS1=192.0.2.1\n" in ifcfg
    assert "\nIPADDR=10.20.0.77\nNETMASK=255.255.255.0\nGATEWAY=10.20.0.1\n" in ifcfg
    assert ("NM_CONTROLLED=no" in ifcfg) == (release == "centos-6")
    efi = "part /boot/efi --fstype=efi --size=200 --ondisk=nvme0n1"
    assert efi not in fake_server.written("storage.ks"), "this machine has started in BIOS mode"


def test_ipv6_only_service_network(fake_server, talk, site_data):
    site_data["networks"]["service"] = {
        "purpose": "service",
        "ipv6": {"subnet": "2001:db8:20::/64"},
    }
    for name, node in site_data["nodes"].items():
        node["addresses"]["service"] = {"ipv6": f"2001:db8:20::{len(name)}:{name[-1]}"}
    blank_disk(fake_server)
    fake_server.start(script(render_with_questions(site_data, "hostname", "network"), "%pre"))
    talk.name("new")
    talk("Number [2]: ")
    talk.expect_output("with an address given by the network (auto)")
    talk("Install?")
    assert fake_server.finish() == 0, fake_server.log()
    assert "--noipv4 --ipv6=auto" in fake_server.written("network.ks")
    assert refused_by_network_manager(fake_server) == {}

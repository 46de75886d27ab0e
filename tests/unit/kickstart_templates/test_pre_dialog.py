"""The dialog with a machine that the site file does not know, typed for real."""

from __future__ import annotations

import pytest

from tests.el.cases import ANSWERS, STRANGER
from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.cases import rendered
from tests.support.installers.dialog import EVERY_SHELL_WAITING, Talk, asking, brisk
from tests.support.installers.network_manager import anacondas_keyfiles, refused

pytestmark = pytest.mark.integration

EVERY_SHELL = pytest.mark.parametrize("shell", SHELLS)
MAC = "52:54:00:aa:bb:cc"


@pytest.fixture
def console(machine):
    """An unknown machine with two cards and one blank disk, on a serial console."""
    machine.nic("eno1", MAC, link=False)
    machine.nic("eno2", "52:54:00:aa:bb:cd")
    machine.key()
    machine.cmdline("console=ttyS0,115200n8")
    machine.program("arping", "exit 0")
    return machine.console("ttyS0")


def blank_disk(machine):
    machine.disk("nvme0n1", 894, model="KIOXIA CD6", serial="K1")


@pytest.fixture
def talk(console):
    return Talk(console)


def refused_by_network_manager(machine):
    """What NetworkManager refuses of an unknown machine's network, installing and installed."""
    folder = machine.root / "tmp/b2ct/root/etc/NetworkManager/system-connections"
    installed = {path.name: path.read_text() for path in folder.iterdir()}
    assert installed
    return refused(anacondas_keyfiles(machine.written("network.ks"), 9) | installed)


@EVERY_SHELL
def test_every_answer_typed(machine, talk, site_ks, shell):
    blank_disk(machine)
    machine.disk("sda", 1000, rotational=True, model="ST1000", serial="Z1")
    machine.start(script(site_ks, "%pre"), shell)
    talk.hears("This server is not in the site file of example.", "serial number UNKNOWN01")
    talk.role("1")
    talk.name("head-7")
    talk.hears("eno1, MAC 52:54:00:aa:bb:cc, no link", "eno2, MAC 52:54:00:aa:bb:cd, link up")
    talk.network("2", "2")
    talk("Address [10.20.0.2]: ", "10.20.0.77")
    talk.hears("Asking the network whether 10.20.0.77 is in use")
    talk("Gateway (none: no default route) [10.20.0.1]: ", "10.20.0.254")
    talk("Name servers (commas between them) [192.0.2.53]: ", "192.0.2.1 192.0.2.2")
    talk.hears("1) nvme0n1: KIOXIA CD6, serial K1, 894.0 GiB (959 GB); on it: nothing: it is blank",
               "2) sda: ST1000, serial Z1")  # fmt: skip
    talk("Number [", "2")
    talk.hears(
        "Install head-7.cloud.example.org as control, on network service through NIC eno2",
        "with address 10.20.0.77, gateway 10.20.0.254, name servers 192.0.2.1,192.0.2.2",
        "on disk sda, which is blank:",
        "model ST1000, serial Z1, 1000.0 GiB (1073 GB)",
        "on it now: nothing: it is blank",
    )
    talk("Install? (yes, or no to begin again) [yes]: ", "yes")
    assert machine.finish() == 0, machine.log()
    if shell != "busybox":  # it takes its own arping, wherever PATH leads
        assert "arping -D -q -c 2 -w 4 -I eno2 10.20.0.77" in machine.calls()
    assert machine.written("network.ks") == (
        "network --hostname=head-7.cloud.example.org\n"
        "network --device=eno2 --bootproto=static --ip=10.20.0.77 --netmask=255.255.255.0"
        " --nameserver=192.0.2.1,192.0.2.2 --noipv6 --mtu=9000 --onboot=yes --activate"
        " --gateway=10.20.0.254\n"
    )
    assert machine.written("storage.ks").startswith("ignoredisk --only-use=sda\n")
    keyfile = machine.written("root/etc/NetworkManager/system-connections/b2ct-eno2.nmconnection")
    assert "mac-address=52:54:00:aa:bb:cd" in keyfile
    assert "address1=10.20.0.77/24\ngateway=10.20.0.254\ndns=192.0.2.1;192.0.2.2;" in keyfile
    assert refused_by_network_manager(machine) == {}
    assert '"node": "head-7"' in machine.written("root/etc/b2ct/installed.json")
    assert machine.written("packages.ks").startswith("@^minimal-environment\n")


@EVERY_SHELL_WAITING
def test_nobody_answers_a_blank_machine(machine, talk, site_ks, shell):
    blank_disk(machine)
    machine.start(brisk(site_ks), shell)
    talk.hears("No answer within 1 seconds, using: 2", "No answer within 1 seconds, using: yes")
    assert machine.finish() == 0, machine.log()
    assert "--hostname=hypervisor-aabbcc.cloud.example.org" in machine.written("network.ks")
    assert "--device=eno2 --bootproto=dhcp" in machine.written("network.ks")
    assert "@^virtualization-host-environment" in machine.written("packages.ks")


@EVERY_SHELL_WAITING
def test_nobody_answers_and_the_disk_has_data(machine, talk, site_ks, shell):
    blank_disk(machine)
    machine.partition("nvme0n1", 1, 900000)
    machine.start(brisk(site_ks), shell)
    talk.hears("AND ERASE DISK nvme0n1:", "model KIOXIA CD6, serial K1, 894.0 GiB (959 GB)",
               "on it now: nvme0n1p1 unknown content, 878.9 GiB",
               "Type yes to ERASE this disk", "Nobody agreed to erase disk nvme0n1.",
               "Press Enter to leave the installer.")  # fmt: skip
    talk.console.send("\n")
    assert machine.finish() == 1
    assert not (machine.root / "tmp/b2ct/storage.ks").exists()


@pytest.mark.parametrize("answer", ["y", "YES", "no", "", "yes please"])
def test_data_is_lost_by_a_full_yes_only(machine, talk, site_ks, answer):
    blank_disk(machine)
    machine.partition("nvme0n1", 1, 900000)
    machine.start(script(site_ks, "%pre"))
    for say in (answer, "yes"):
        talk.role()
        talk.name()
        talk.network()
        talk.disk()
        talk("anything else to begin again: ", say)
    assert machine.finish() == 0, machine.log()
    assert machine.log().count("AND ERASE DISK") == 2


@pytest.mark.slow
def test_typing_ahead_is_no_consent(machine, talk, site_ks):
    blank_disk(machine)
    machine.partition("nvme0n1", 1, 900000)
    machine.start(brisk(site_ks, 3))
    talk.hears("Number [2]: ")
    talk.console.send("\n\n\n\n\nyes\nyes\nyes\n")
    talk.hears("Type yes to ERASE this disk", "Nobody agreed")


def test_wrong_answers_are_asked_again(machine, talk, site_ks):
    blank_disk(machine)
    machine.start(script(site_ks, "%pre"))
    for wrong in ("0", "3", "two", "99999999999999999999", "-1", "$(reboot)"):
        talk.role(wrong)
        talk.hears("Please type a number from 1 to 2.")
    talk.role("2")
    for wrong in ("Node", "-a", "a-", "a_b", "123", "x" * 64, "a b", "`id`", "a.b", "é"):
        talk.name(wrong)
        talk.hears("Use lower-case letters")
    talk.name("node1")
    talk.hears("node1 is in site.yml, but this server does not match it.", "b2ct.node=node1")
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
        talk.hears(said)
    talk("Address [", "10.20.0.99")
    for wrong in ("10.20.1.1", "x", "10.20.0.0"):
        talk("Gateway", wrong)
        talk.hears("is not an address of 10.20.0.0/24.")
    talk("Gateway", "none")
    for wrong in ("x", "1.2.3", "192.0.2.1,x", "2001:db8::1", "192.0.2.1, 2001:db8::1"):
        talk("Name servers", wrong)
        talk.hears("Please type IPv4 addresses", "this server gets no IPv6 address")
    talk("Name servers", "")
    talk.disk("")
    talk("Install?", "")
    assert machine.finish() == 0, machine.log()
    network = machine.written("network.ks")
    assert "--ip=10.20.0.99 " in network and "--gateway" not in network
    assert "\ngateway=" not in machine.written(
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

    def test_arping_hears_somebody(self, machine, talk, site_ks):
        blank_disk(machine)
        machine.program("arping", 'case "$*" in *10.20.0.77) exit 1 ;; esac; exit 0')
        machine.start(script(site_ks, "%pre"))
        self.to_address(talk, "10.20.0.77")
        talk.hears("Another host answers for 10.20.0.77.")
        talk("Address [10.20.0.78]: ")
        self.finish(machine, talk)
        assert "--ip=10.20.0.78 " in machine.written("network.ks")

    @pytest.mark.parametrize(("exit_code", "taken"), [(0, True), (1, False)])
    def test_ping_where_there_is_no_arping(self, machine, talk, site_ks, exit_code, taken):
        blank_disk(machine)
        (machine.root / "bin/arping").unlink()
        machine.program("ping", f'case "$*" in *10.20.0.77) exit {exit_code} ;; esac; exit 1')
        machine.start(script(site_ks, "%pre"), "dash", without=("arping", "ping"))
        self.to_address(talk, "10.20.0.77")
        if taken:
            talk.hears("Another host answers for 10.20.0.77.")
            talk("Address [10.20.0.78]: ")
        self.finish(machine, talk)
        assert "ping -c 1 -W 2 -I eno2 10.20.0.77" in machine.calls()

    def test_neither_is_said(self, machine, talk, site_ks):
        blank_disk(machine)
        (machine.root / "bin/arping").unlink()
        machine.start(script(site_ks, "%pre"), "dash", without=("arping", "ping"))
        self.to_address(talk, "10.20.0.77")
        talk.hears("The installer has neither arping nor ping: whether 10.20.0.77 is in use")
        self.finish(machine, talk)

    @pytest.mark.slow
    def test_every_suggestion_is_in_use_and_nobody_is_there(self, machine, talk, site_ks):
        blank_disk(machine)
        machine.program("arping", "exit 1")
        machine.start(brisk(site_ks, 2))
        talk.role()
        talk.name()
        talk.network("2", "2")
        talk.hears("No free address was found, and nobody answered.")


def test_several_disks_and_nobody_there(machine, talk, site_ks):
    blank_disk(machine)
    machine.disk("nvme1n1", 894)
    machine.start(brisk(site_ks))
    talk.hears("Number [none]: ", "Several disks are possible, and nobody chose one.")


def test_no_disk_will_do(machine, talk, site_ks):
    machine.disk("sda", 10)
    machine.start(brisk(site_ks))
    talk.hears("No disk of this server is suitable;", "sda: ssd", "10.0 GiB",
               "sdz: ssd, Flash Voyager", "never: this installer runs from it")  # fmt: skip


def test_no_card(machine, site_ks):
    machine.key()
    machine.cmdline("console=ttyS0")
    talk = Talk(machine.console("ttyS0"))
    machine.program("sleep", "exit 0")
    machine.start(brisk(site_ks))
    talk.hears("The installer found no NIC in this server.")


def test_the_answers_of_make_el_test_fit_the_prompts(machine, site_ks):
    machine.nic("eno1", "52:54:00:99:00:00")
    machine.key()
    machine.disk("nvme0n1", 894)
    machine.program("arping", "exit 0")
    machine.cmdline("console=ttyS1 console=ttyS0")
    machine.console("ttyS1")
    console = machine.console("ttyS0").expect
    machine.start(script(site_ks, "%pre"))
    for prompt, answer in ANSWERS:
        console.expect(prompt)
        console.send(f"{answer}\n")
    assert machine.finish() == 0, machine.log()
    assert f"--ip={STRANGER} " in machine.written("network.ks")
    assert machine.written("node") == "stranger\n"


def test_no_questions_allowed(machine, talk, raw):
    blank_disk(machine)
    machine.start(brisk(asking(raw)))
    talk.hears("This server is not in the site file of example, and install.ask allows no",
               f"eno1 has MAC {MAC};", "Press Enter")  # fmt: skip


def test_only_the_disk_is_asked(machine, talk, raw):
    blank_disk(machine)
    machine.start(script(asking(raw, "disk"), "%pre"))
    talk.disk("1")
    talk("Install?")
    assert machine.finish() == 0, machine.log()
    assert "Which role" not in machine.log() and "Host name" not in machine.log()
    assert "--bootproto=dhcp" in machine.written("network.ks")
    assert refused_by_network_manager(machine) == {}


def test_the_disk_is_not_asked_and_not_guessed(machine, talk, raw):
    blank_disk(machine)
    machine.disk("nvme1n1", 894)
    machine.start(brisk(asking(raw, "role")))
    talk.hears(
        "Several disks are possible, and install.ask does not allow asking which one to use."
    )


@pytest.mark.slow
def test_a_known_machine_can_be_asked(machine, talk, site_ks):
    machine.dmi("HPE", "DL380", "CZ3001AAAA")
    machine.cmdline("b2ct.ask=1 console=ttyS0")
    blank_disk(machine)
    machine.start(brisk(site_ks))
    talk.hears("Which role should this server have?")
    assert machine.finish() == 0, machine.log()


def test_tagged_service_network(machine, talk, raw):
    raw["networks"]["service"]["vlan"] = 20
    blank_disk(machine)
    machine.start(script(asking(raw, "network"), "%pre"))
    talk.network("2", "2")
    talk("Address [", "10.20.0.77")
    talk.hears("The network is tagged: whether 10.20.0.77 is in use could not be checked.")
    talk("Gateway")
    talk("Name servers")
    talk("Install?")
    assert machine.finish() == 0, machine.log()
    assert "--device=eno2 --vlanid=20 --interfacename=eno2.20 " in machine.written("network.ks")
    assert "parent=eno2" in machine.written(
        "root/etc/NetworkManager/system-connections/b2ct-eno2.20.nmconnection"
    )
    assert refused_by_network_manager(machine) == {}


def test_a_site_without_an_ipv4_name_server(machine, talk, raw):
    """The machine gets an IPv4 address: DHCP names a server, or a person does."""
    raw["site"]["dns"]["servers"] = ["2001:db8::53"]
    blank_disk(machine)
    text = script(asking(raw, "network"), "%pre")
    question = "        ask 'Name servers"
    assert question in text
    machine.start(text.replace(question, f"        ASK_TIMEOUT=1\n{question}"))
    talk.network("2", "2")
    talk("Address [", "10.20.0.77")
    talk("Gateway")
    talk.hears("site.yml names no IPv4 name server, and nobody typed one.")


@pytest.mark.parametrize("release", ["centos-6", "centos-7"])
def test_legacy_releases_get_ifcfg_files(machine, talk, release):
    blank_disk(machine)
    machine.installer = f"el{release[-1]}"
    machine.start(script(rendered(release, None), "%pre"))
    talk.role()
    talk.name("old")
    talk.network("2", "2")
    talk("Address [", "10.20.0.77")
    talk("Gateway")
    talk("Name servers", "192.0.2.1 192.0.2.2")
    talk.disk()
    talk("Install?")
    assert machine.finish() == 0, machine.log()
    ifcfg = machine.written("root/etc/sysconfig/network-scripts/ifcfg-eno2")
    assert "HWADDR=52:54:00:aa:bb:cd\n" in ifcfg and "\nDNS1=192.0.2.1\n" in ifcfg
    assert "\nIPADDR=10.20.0.77\nNETMASK=255.255.255.0\nGATEWAY=10.20.0.1\n" in ifcfg
    assert ("NM_CONTROLLED=no" in ifcfg) == (release == "centos-6")
    efi = "part /boot/efi --fstype=efi --size=200 --ondisk=nvme0n1"
    assert efi not in machine.written("storage.ks"), "this machine has started in BIOS mode"


def test_ipv6_only_service_network(machine, talk, raw):
    raw["networks"]["service"] = {"purpose": "service", "ipv6": {"subnet": "2001:db8:20::/64"}}
    for name, node in raw["nodes"].items():
        node["addresses"]["service"] = {"ipv6": f"2001:db8:20::{len(name)}:{name[-1]}"}
    blank_disk(machine)
    machine.start(script(asking(raw, "hostname", "network"), "%pre"))
    talk.name("new")
    talk("Number [2]: ")
    talk.hears("with an address given by the network (auto)")
    talk("Install?")
    assert machine.finish() == 0, machine.log()
    assert "--noipv4 --ipv6=auto" in machine.written("network.ks")
    assert refused_by_network_manager(machine) == {}

"""Test the %pre dialog for servers that are not in the site file, by typing on a real terminal."""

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
    """Set up an unknown server with two NICs and no disk yet; return its serial console."""
    fake_server.nic("eno1", MAC, link=False)
    fake_server.nic("eno2", "52:54:00:aa:bb:cd")
    fake_server.key()
    fake_server.cmdline("console=ttyS0,115200n8")
    fake_server.program("arping", "exit 0")
    return fake_server.console("ttyS0")


def add_blank_disk(server):
    server.disk("nvme0n1", 894, model="KIOXIA CD6", serial="K1")


@pytest.fixture
def dialog(console):
    """Return the helper that answers prompts on the serial console."""
    return InstallerDialog(console)


def refused_by_network_manager(server):
    """Return the keyfiles, of the installer or the new system, that NetworkManager rejects."""
    folder = server.root / "tmp/b2ct/root/etc/NetworkManager/system-connections"
    installed = {path.name: path.read_text() for path in folder.iterdir()}
    assert installed
    return rejected_keyfiles(anaconda_keyfiles(server.written("network.ks"), 9) | installed)


@EVERY_SHELL
def test_typed_answers_determine_name_network_disk_and_packages(
    fake_server, dialog, site_ks, shell
):
    """Walk through the whole dialog: role control, NIC eno2, a static address and disk sda."""
    add_blank_disk(fake_server)
    fake_server.disk("sda", 1000, rotational=True, model="ST1000", serial="Z1")
    fake_server.start(script(site_ks, "%pre"), shell)
    dialog.expect_output(
        "This server is not in the site file of example.", "serial number UNKNOWN01"
    )
    dialog.role("1")
    dialog.name("head-7")
    dialog.expect_output(
        "eno1, MAC 52:54:00:aa:bb:cc, no link", "eno2, MAC 52:54:00:aa:bb:cd, link up"
    )
    dialog.network("2", "2")
    dialog("Address [10.20.0.2]: ", "10.20.0.77")
    dialog.expect_output("Asking the network whether 10.20.0.77 is in use")
    dialog("Gateway (none: no default route) [10.20.0.1]: ", "10.20.0.254")
    dialog("Name servers (commas between them) [192.0.2.53]: ", "192.0.2.1 192.0.2.2")
    dialog.expect_output(
        "1) nvme0n1: KIOXIA CD6, serial K1, 894.0 GiB (959 GB); on it: nothing: it is blank",
        "2) sda: ST1000, serial Z1",
    )
    dialog("Number [", "2")
    dialog.expect_output(
        "Install head-7.cloud.example.org as control, on network service through NIC eno2",
        "with address 10.20.0.77, gateway 10.20.0.254, name servers 192.0.2.1,192.0.2.2",
        "on disk sda, which is blank:",
        "model ST1000, serial Z1, 1000.0 GiB (1073 GB)",
        "on it now: nothing: it is blank",
    )
    dialog("Install? (yes, or no to begin again) [yes]: ", "yes")
    assert fake_server.finish() == 0, fake_server.log()
    if shell != "busybox":  # BusyBox uses its built-in arping regardless of PATH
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
def test_unattended_blank_server_is_installed_with_defaults(fake_server, dialog, site_ks, shell):
    """Every question times out; the default host name ends in the first NIC's MAC address."""
    add_blank_disk(fake_server)
    fake_server.start(pre_script_with_timeout(site_ks), shell)
    dialog.expect_output(
        "No answer within 1 seconds, using: 2", "No answer within 1 seconds, using: yes"
    )
    assert fake_server.finish() == 0, fake_server.log()
    assert "--hostname=hypervisor-aabbcc.cloud.example.org" in fake_server.written("network.ks")
    assert "--device=eno2 --bootproto=dhcp" in fake_server.written("network.ks")
    assert "@^virtualization-host-environment" in fake_server.written("packages.ks")


@EVERY_SHELL_SLOW_TIMEOUTS
def test_unattended_server_with_data_is_not_erased(fake_server, dialog, site_ks, shell):
    add_blank_disk(fake_server)
    fake_server.partition("nvme0n1", 1, 900000)
    fake_server.start(pre_script_with_timeout(site_ks), shell)
    dialog.expect_output("AND ERASE DISK nvme0n1:",
                         "model KIOXIA CD6, serial K1, 894.0 GiB (959 GB)",
                         "on it now: nvme0n1p1 unknown content, 878.9 GiB",
                         "Type yes to ERASE this disk", "Nobody agreed to erase disk nvme0n1.",
                         "Press Enter to leave the installer.")  # fmt: skip
    dialog.console.send("\n")
    assert fake_server.finish() == 1
    assert not (fake_server.root / "tmp/b2ct/storage.ks").exists()


@pytest.mark.parametrize("answer", ["y", "YES", "no", "", "yes please"])
def test_only_exact_yes_erases_disk_with_data(fake_server, dialog, site_ks, answer):
    """Any other answer restarts the dialog, so the erase question appears twice."""
    add_blank_disk(fake_server)
    fake_server.partition("nvme0n1", 1, 900000)
    fake_server.start(script(site_ks, "%pre"))
    for confirmation in (answer, "yes"):
        dialog.role()
        dialog.name()
        dialog.network()
        dialog.disk()
        dialog("anything else to begin again: ", confirmation)
    assert fake_server.finish() == 0, fake_server.log()
    assert fake_server.log().count("AND ERASE DISK") == 2


@pytest.mark.slow
def test_yes_typed_ahead_does_not_confirm_erasing(fake_server, dialog, site_ks):
    """Five Enters accept the defaults; the "yes" after them is typed before it is asked for."""
    add_blank_disk(fake_server)
    fake_server.partition("nvme0n1", 1, 900000)
    fake_server.start(pre_script_with_timeout(site_ks, 3))
    dialog.expect_output("Number [2]: ")
    dialog.console.send("\n\n\n\n\nyes\nyes\nyes\n")
    dialog.expect_output("Type yes to ERASE this disk", "Nobody agreed")


def test_invalid_answer_is_explained_and_question_repeated(fake_server, dialog, site_ks):
    """Try bad answers for role, host name, address, gateway and name servers, in one dialog."""
    add_blank_disk(fake_server)
    fake_server.start(script(site_ks, "%pre"))
    for bad_answer in ("0", "3", "two", "99999999999999999999", "-1", "$(reboot)"):
        dialog.role(bad_answer)
        dialog.expect_output("Please type a number from 1 to 2.")
    dialog.role("2")
    for bad_answer in ("Node", "-a", "a-", "a_b", "123", "x" * 64, "a b", "`id`", "a.b", "é"):
        dialog.name(bad_answer)
        dialog.expect_output("Use lower-case letters")
    dialog.name("node1")
    dialog.expect_output(
        "node1 is in site.yml, but this server does not match it.", "b2ct.node=node1"
    )
    dialog.name("x" * 63)
    dialog.network("", "2")
    for bad_answer, message in (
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
        dialog("Address [", bad_answer)
        dialog.expect_output(message)
    dialog("Address [", "10.20.0.99")
    for bad_answer in ("10.20.1.1", "x", "10.20.0.0"):
        dialog("Gateway", bad_answer)
        dialog.expect_output("is not an address of 10.20.0.0/24.")
    dialog("Gateway", "none")
    for bad_answer in ("x", "1.2.3", "192.0.2.1,x", "2001:db8::1", "192.0.2.1, 2001:db8::1"):
        dialog("Name servers", bad_answer)
        dialog.expect_output("Please type IPv4 addresses", "this server gets no IPv6 address")
    dialog("Name servers", "")
    dialog.disk("")
    dialog("Install?", "")
    assert fake_server.finish() == 0, fake_server.log()
    network = fake_server.written("network.ks")
    assert "--ip=10.20.0.99 " in network and "--gateway" not in network
    assert "\ngateway=" not in fake_server.written(
        "root/etc/NetworkManager/system-connections/b2ct-eno2.nmconnection"
    )


class TestAddressProbe:
    """The dialog checks whether an address is in use, with arping or else with ping."""

    def answer_up_to_address(self, dialog, address):
        """Answer the first questions, choose a static address, and type this one."""
        dialog.role()
        dialog.name()
        dialog.network("2", "2")
        dialog("Address [", address)

    def finish_with_defaults(self, server, dialog):
        dialog("Gateway")
        dialog("Name servers")
        dialog.disk()
        dialog("Install?")
        assert server.finish() == 0, server.log()

    def test_address_that_answers_arping_is_rejected(self, fake_server, dialog, site_ks):
        """``arping -D`` exits with 1 if the address is taken; the next one is then suggested."""
        add_blank_disk(fake_server)
        fake_server.program("arping", 'case "$*" in *10.20.0.77) exit 1 ;; esac; exit 0')
        fake_server.start(script(site_ks, "%pre"))
        self.answer_up_to_address(dialog, "10.20.0.77")
        dialog.expect_output("Another host answers for 10.20.0.77.")
        dialog("Address [10.20.0.78]: ")
        self.finish_with_defaults(fake_server, dialog)
        assert "--ip=10.20.0.78 " in fake_server.written("network.ks")

    @pytest.mark.parametrize(("exit_code", "taken"), [(0, True), (1, False)])
    def test_falls_back_to_ping_without_arping(
        self, fake_server, dialog, site_ks, exit_code, taken
    ):
        add_blank_disk(fake_server)
        (fake_server.root / "bin/arping").unlink()
        fake_server.program("ping", f'case "$*" in *10.20.0.77) exit {exit_code} ;; esac; exit 1')
        fake_server.start(script(site_ks, "%pre"), "dash", without=("arping", "ping"))
        self.answer_up_to_address(dialog, "10.20.0.77")
        if taken:
            dialog.expect_output("Another host answers for 10.20.0.77.")
            dialog("Address [10.20.0.78]: ")
        self.finish_with_defaults(fake_server, dialog)
        assert "ping -c 1 -W 2 -I eno2 10.20.0.77" in fake_server.calls()

    def test_warns_if_both_arping_and_ping_are_missing(self, fake_server, dialog, site_ks):
        add_blank_disk(fake_server)
        (fake_server.root / "bin/arping").unlink()
        fake_server.start(script(site_ks, "%pre"), "dash", without=("arping", "ping"))
        self.answer_up_to_address(dialog, "10.20.0.77")
        dialog.expect_output(
            "The installer has neither arping nor ping: whether 10.20.0.77 is in use"
        )
        self.finish_with_defaults(fake_server, dialog)

    @pytest.mark.slow
    def test_gives_up_unattended_if_every_suggestion_is_in_use(self, fake_server, dialog, site_ks):
        add_blank_disk(fake_server)
        fake_server.program("arping", "exit 1")
        fake_server.start(pre_script_with_timeout(site_ks, 2))
        dialog.role()
        dialog.name()
        dialog.network("2", "2")
        dialog.expect_output("No free address was found, and nobody answered.")


def test_unattended_install_refuses_to_choose_among_disks(fake_server, dialog, site_ks):
    add_blank_disk(fake_server)
    fake_server.disk("nvme1n1", 894)
    fake_server.start(pre_script_with_timeout(site_ks))
    dialog.expect_output("Number [none]: ", "Several disks are possible, and nobody chose one.")


def test_without_suitable_disk_dialog_lists_rejected_disks(fake_server, dialog, site_ks):
    fake_server.disk("sda", 10)
    fake_server.start(pre_script_with_timeout(site_ks))
    dialog.expect_output(
        "No disk of this server is suitable;",
        "sda: ssd",
        "10.0 GiB",
        "sdz: ssd, Flash Voyager",
        "never: this installer runs from it",
    )


def test_server_without_nic_is_refused(fake_server, site_ks):
    fake_server.key()
    fake_server.cmdline("console=ttyS0")
    dialog = InstallerDialog(fake_server.console("ttyS0"))
    fake_server.program("sleep", "exit 0")
    fake_server.start(pre_script_with_timeout(site_ks))
    dialog.expect_output("The installer found no NIC in this server.")


def test_scripted_answers_of_make_el_test_match_the_prompts(fake_server, site_ks):
    """The VM tests in tests/el type ``INSTALLER_ANSWERS``; check them here, without a VM."""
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


def test_unknown_server_is_refused_if_install_ask_is_empty(fake_server, dialog, site_data):
    """``install.ask`` lists the questions allowed for a server that is not in site.yml."""
    add_blank_disk(fake_server)
    fake_server.start(pre_script_with_timeout(render_with_questions(site_data)))
    dialog.expect_output(
        "This server is not in the site file of example, and install.ask allows no",
        f"eno1 has MAC {MAC};",
        "Press Enter",
    )


def test_install_ask_disk_skips_all_other_questions(fake_server, dialog, site_data):
    """With ``install.ask: [disk]``, role, host name and network take their defaults."""
    add_blank_disk(fake_server)
    fake_server.start(script(render_with_questions(site_data, "disk"), "%pre"))
    dialog.disk("1")
    dialog("Install?")
    assert fake_server.finish() == 0, fake_server.log()
    assert "Which role" not in fake_server.log() and "Host name" not in fake_server.log()
    assert "--bootproto=dhcp" in fake_server.written("network.ks")
    assert refused_by_network_manager(fake_server) == {}


def test_disk_is_not_guessed_if_install_ask_omits_it(fake_server, dialog, site_data):
    """Two disks are suitable, and ``install.ask`` allows only the question for the role."""
    add_blank_disk(fake_server)
    fake_server.disk("nvme1n1", 894)
    fake_server.start(pre_script_with_timeout(render_with_questions(site_data, "role")))
    dialog.expect_output(
        "Several disks are possible, and install.ask does not allow asking which one to use."
    )


@pytest.mark.slow
def test_kernel_argument_forces_dialog_on_known_server(fake_server, dialog, site_ks):
    """The serial number is control1's, but ``b2ct.ask=1`` asks the questions anyway."""
    fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
    fake_server.cmdline("b2ct.ask=1 console=ttyS0")
    add_blank_disk(fake_server)
    fake_server.start(pre_script_with_timeout(site_ks))
    dialog.expect_output("Which role should this server have?")
    assert fake_server.finish() == 0, fake_server.log()


def test_tagged_service_network_gets_vlan_and_no_address_probe(fake_server, dialog, site_data):
    site_data["networks"]["service"]["vlan"] = 20
    add_blank_disk(fake_server)
    fake_server.start(script(render_with_questions(site_data, "network"), "%pre"))
    dialog.network("2", "2")
    dialog("Address [", "10.20.0.77")
    dialog.expect_output(
        "The network is tagged: whether 10.20.0.77 is in use could not be checked."
    )
    dialog("Gateway")
    dialog("Name servers")
    dialog("Install?")
    assert fake_server.finish() == 0, fake_server.log()
    assert "--device=eno2 --vlanid=20 --interfacename=eno2.20 " in fake_server.written("network.ks")
    assert "parent=eno2" in fake_server.written(
        "root/etc/NetworkManager/system-connections/b2ct-eno2.20.nmconnection"
    )
    assert refused_by_network_manager(fake_server) == {}


def test_static_address_requires_an_ipv4_name_server(fake_server, dialog, site_data):
    """The site has only an IPv6 name server, and the question for another one times out.

    The server gets only an IPv4 address, so without DHCP the user must name an IPv4 name server.
    """
    site_data["site"]["dns"]["servers"] = ["2001:db8::53"]
    add_blank_disk(fake_server)
    text = script(render_with_questions(site_data, "network"), "%pre")
    question = "        ask 'Name servers"
    assert question in text
    fake_server.start(text.replace(question, f"        ASK_TIMEOUT=1\n{question}"))
    dialog.network("2", "2")
    dialog("Address [", "10.20.0.77")
    dialog("Gateway")
    dialog.expect_output("site.yml names no IPv4 name server, and nobody typed one.")


@pytest.mark.parametrize("release", ["centos-6", "centos-7"])
def test_legacy_releases_get_ifcfg_files(fake_server, dialog, release):
    add_blank_disk(fake_server)
    fake_server.installer = f"el{release[-1]}"
    fake_server.start(script(rendered_kickstart(release, None), "%pre"))
    dialog.role()
    dialog.name("old")
    dialog.network("2", "2")
    dialog("Address [", "10.20.0.77")
    dialog("Gateway")
    dialog("Name servers", "192.0.2.1 192.0.2.2")
    dialog.disk()
    dialog("Install?")
    assert fake_server.finish() == 0, fake_server.log()
    ifcfg = fake_server.written("root/etc/sysconfig/network-scripts/ifcfg-eno2")
    assert "HWADDR=52:54:00:aa:bb:cd\n" in ifcfg and "\nDNS1=192.0.2.1\n" in ifcfg
    assert "\nIPADDR=10.20.0.77\nNETMASK=255.255.255.0\nGATEWAY=10.20.0.1\n" in ifcfg
    assert ("NM_CONTROLLED=no" in ifcfg) == (release == "centos-6")
    efi = "part /boot/efi --fstype=efi --size=200 --ondisk=nvme0n1"
    assert efi not in fake_server.written("storage.ks"), "this machine has started in BIOS mode"


def test_ipv6_only_service_network_uses_autoconfiguration(fake_server, dialog, site_data):
    site_data["networks"]["service"] = {
        "purpose": "service",
        "ipv6": {"subnet": "2001:db8:20::/64"},
    }
    for name, node in site_data["nodes"].items():
        node["addresses"]["service"] = {"ipv6": f"2001:db8:20::{len(name)}:{name[-1]}"}
    add_blank_disk(fake_server)
    fake_server.start(script(render_with_questions(site_data, "hostname", "network"), "%pre"))
    dialog.name("new")
    dialog("Number [2]: ")
    dialog.expect_output("with an address given by the network (auto)")
    dialog("Install?")
    assert fake_server.finish() == 0, fake_server.log()
    assert "--noipv4 --ipv6=auto" in fake_server.written("network.ks")
    assert refused_by_network_manager(fake_server) == {}

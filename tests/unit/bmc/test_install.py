"""`b2ct install` against the sushy-tools BMC emulator: refusals, failures and cleanup."""

from __future__ import annotations

import json
import os
import signal
import socket
import threading
from urllib.parse import urlsplit

import pytest
import trustme
from click.testing import CliRunner
from werkzeug.wrappers import Response

from b2ct.bmc import run
from b2ct.cli import main
from b2ct.downloads.checksums import sha256_of
from b2ct.remote import record
from tests.support.doubles.bmc_fixtures import MACS, BmcSite
from tests.support.doubles.bmc_install import assert_clean, edit_answers, resets, watch_insertions
from tests.support.doubles.fake_bmc import PASSWORD, USER
from tests.support.media.bases import make_base
from tests.support.waiting import LONG_TIMEOUT_S

pytestmark = pytest.mark.integration

ALL_CONSENTS = ("--consent", "--consent-to-power-cut")


# Refusals


@pytest.mark.parametrize("program", ["qemu-system-x86", "qemu-kvm", "qemu-kvm-one"])
def test_running_vm_on_one_node_stops_install_despite_all_consents(
    bmc_site: BmcSite, program: str
) -> None:
    """node2 has a QEMU process, under any of its names, so even node1 is not installed."""
    bmc_site.running("node2", program)
    assert "node2: it runs 1 virtual machine" in bmc_site.refusal("node1", "node2", *ALL_CONSENTS)


def test_vm_started_during_iso_insertion_prevents_the_reset(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")

    def start_vm_on_insert(request, emulate):
        if request.path.endswith("InsertMedia"):
            bmc_site.system("node1", "node1", "old", "qemu-kvm")
        return emulate()

    iso_urls = watch_insertions(bmc_site, start_vm_on_insert)
    output = bmc_site.install("node1", *ALL_CONSENTS, code=1).stdout
    assert (
        "it runs 1 virtual machine" in output and "not touched" in output and not resets(bmc_site)
    )
    assert_clean(bmc_site, iso_urls)


def test_powered_on_unreachable_node_needs_consent_to_power_cut(bmc_site: BmcSite) -> None:
    bmc_site.bmcs.set_power("node1", "On")
    output = bmc_site.refusal("node1", "--consent")
    assert "No route to host" in output and "add --consent-to-power-cut" in output
    output = bmc_site.install("node1", "--consent-to-power-cut").stdout
    assert output.splitlines()[-1].startswith(f"Next step: b2ct up {bmc_site.site}")
    assert resets(bmc_site) == ["ForceOff", "On"]


def test_node_with_unknown_host_key_is_refused_whether_idle_or_busy(bmc_site: BmcSite) -> None:
    """An unverified host is not believed when it reports no VMs, but is when it reports one.

    The file ``new-key`` makes the mock ssh treat the node's host key as unknown.
    """
    (bmc_site.running("node1") / "new-key").touch()
    assert "Host key verification failed" in bmc_site.refusal("node1", "--consent")
    bmc_site.system("node1", "node1", "other", "qemu-kvm")
    assert "it runs 1 virtual machine" in bmc_site.refusal("node1", *ALL_CONSENTS)


def test_erasing_needs_both_erase_setting_and_consent_option(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")
    output = bmc_site.refusal("node1", "node2", "--consent-to-power-cut")
    assert "node1: it has a running system; if that is right, add --consent" in output
    assert "node2: its disks would be erased; if that is right, add --consent" in output
    bmc_site.edit("erase: b2ct", "erase: blank")
    assert "site.yml does not allow erasing its disk" in bmc_site.refusal("node1", *ALL_CONSENTS)


def test_whole_site_is_the_default_but_gets_no_consent(bmc_site: BmcSite) -> None:
    assert "node2" in bmc_site.install("--dry-run").stdout
    bmc_site.edit("erase: blank", "erase: b2ct")
    assert "node2: its disks would be erased" in bmc_site.refusal()
    for consent in ALL_CONSENTS:
        assert "a consent must name its nodes" in bmc_site.refusal(consent)


@pytest.mark.parametrize("options", [(), ("--consent",)])
def test_no_hint_leads_to_erasing_a_running_node_that_was_not_named(
    bmc_site: BmcSite, options: tuple[str, ...]
) -> None:
    bmc_site.running("node1")
    message, _, hint = bmc_site.refusal(*options).partition("hint: ")
    assert "node1" in message
    assert ("node1" in hint, "node2" in hint, "--consent" in hint) == (False, True, False)


def test_unfinished_operation_is_reported_but_does_not_block_install(bmc_site: BmcSite) -> None:
    """The node's record of unfinished operations lists an upgrade, and is then corrupted.

    Both only produce a note. The first run is refused because it lacks ``--consent``.
    """
    record_file = bmc_site.running("node1") / record.FILE.lstrip("/")
    record_file.parent.mkdir(parents=True)
    record_file.write_text(json.dumps({"serial": 1, "work": [{"command": "upgrade"}]}))
    output = bmc_site.refusal("node1")
    assert (
        "upgrade is not finished" in output and f"first run: b2ct upgrade {bmc_site.site}" in output
    )
    assert "add --consent" in output
    record_file.write_text("damaged")
    assert "is damaged" in bmc_site.install("node1", "--consent", "--dry-run").stderr


def test_unfinished_work_of_powered_off_frontend_is_read_from_others(bmc_site: BmcSite) -> None:
    """node1 is off, so the unfinished operations are read from node2's record.

    The site-wide upgrade is reported. The drain of node2 does not concern node1, so it is not.
    """
    record_file = bmc_site.running("node2") / record.FILE.lstrip("/")
    record_file.parent.mkdir(parents=True)
    work = [{"command": "upgrade"}, {"command": "node drain", "subject": "node2"}]
    record_file.write_text(json.dumps({"serial": 1, "work": work}))
    notes = bmc_site.install("node1", "--consent", "--dry-run").stderr
    assert "upgrade is not finished" in notes
    assert "node drain" not in notes


def test_other_host_answering_at_node_address_is_refused(bmc_site: BmcSite) -> None:
    """First ssh answers although the BMC reports power off, and then it answers as node2."""
    bmc_site.system("node1", "node1")
    assert "its server is off, but another host answers" in bmc_site.refusal("node1", *ALL_CONSENTS)
    bmc_site.running("node1")
    bmc_site.system("node1", "node2")
    assert "node1: node2 answers at its address" in bmc_site.refusal("node1", *ALL_CONSENTS)


def test_bmc_of_another_server_is_refused(bmc_site: BmcSite) -> None:
    """site.yml gives node1 a MAC address that its BMC does not list."""
    bmc_site.edit(MACS["node1"], "52:54:00:20:09:99")
    output = bmc_site.refusal("node1", *ALL_CONSENTS)
    assert "is not that of node1" in output and f"{MACS['node2']} (node2 in site.yml)" in output


def test_bmc_with_mac_of_one_node_and_serial_of_another_is_refused(bmc_site: BmcSite) -> None:
    """node1's BMC reports node2's serial number in its SKU field."""
    bmc_site.edit("  node2:\n", "  node2:\n    serial: 7XK2Q93\n")
    edit_answers(bmc_site, "Systems", SKU="7XK2Q93")
    assert "is not clearly that of node1" in bmc_site.refusal("node1", *ALL_CONSENTS)


@pytest.mark.parametrize("trust", ["fingerprint", "authority", "nothing"])
def test_no_request_is_sent_to_bmc_with_untrusted_certificate(
    bmc_site: BmcSite, trust: str
) -> None:
    """site.yml has a wrong fingerprint, a wrong CA (``authority``), or neither.

    The refusal shows the certificate's real fingerprint.
    """
    trustme.CA().cert_pem.write_to_path(bmc_site.site / "ca.pem")
    wrong_trust = {
        "fingerprint": f', fingerprint: "{"ab" * 32}"',
        "authority": ", authority: ca.pem",
    }
    bmc_site.edit(f', fingerprint: "{bmc_site.bmcs.fingerprint}"', wrong_trust.get(trust, ""))
    output = bmc_site.refusal("node1")
    assert "is not trusted" in output and bmc_site.bmcs.requests == []
    assert bytes.fromhex(bmc_site.bmcs.fingerprint).hex(":").upper() in output


def test_bmc_certificate_is_trusted_through_configured_ca_file(bmc_site: BmcSite) -> None:
    bmc_site.edit(f'fingerprint: "{bmc_site.bmcs.fingerprint}"', "authority: ca.pem")
    assert "ca.pem is not a readable file" in bmc_site.refusal("node1")
    bmc_site.bmcs.authority.cert_pem.write_to_path(bmc_site.site / "ca.pem")
    bmc_site.install("node1", "--dry-run")


def test_redfish_link_to_plain_http_is_not_followed(bmc_site: BmcSite) -> None:
    with socket.create_server(("127.0.0.1", 0)) as http_listener:
        link = f"http://127.0.0.1:{http_listener.getsockname()[1]}/cards"
        edit_answers(bmc_site, "Systems", EthernetInterfaces={"@odata.id": link})
        assert "connection to the BMC has failed" in bmc_site.refusal("node1")
        http_listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            http_listener.accept()


def test_bmc_password_must_be_valid_and_may_come_from_its_fence_device(bmc_site: BmcSite) -> None:
    """A fence password is used only if a fence device has the BMC's address and user."""
    bmc_site.vault(vault_board_passwords={"node1": "wrong"})
    output = bmc_site.refusal("node1", "node2")
    assert f"does not let {USER} in" in output and "node2: the vault has no password" in output
    bmc_site.vault(vault_fence_passwords={"node1": PASSWORD})
    assert "the vault has no password" in bmc_site.refusal("node1"), (
        "it may be that of a power strip"
    )
    options = f"{{ip: 127.0.0.1, ipport: {urlsplit(bmc_site.bmcs.url).port}, username: {USER}}}"
    bmc_site.edit(
        "  node1:\n", f"  node1:\n    fence: [{{agent: fence_redfish, options: {options}}}]\n"
    )
    bmc_site.install("node1", "--dry-run")


@pytest.mark.slow
def test_unsupported_or_unreachable_bmc_is_refused_with_the_reason(bmc_site: BmcSite) -> None:
    """The BMC is in turn an old iDRAC, without a virtual CD, not Redfish, and unreachable."""
    edit_answers(bmc_site, "Systems", Manufacturer="Dell Inc.")
    assert "an iDRAC with firmware 1.00" in bmc_site.refusal("node1")
    edit_answers(bmc_site, "VirtualMedia", MediaTypes=["Floppy"])
    assert "offers no virtual CD" in bmc_site.refusal("node1")
    bmc_site.bmcs.change = lambda *_: Response("<html>Welcome</html>")
    assert "its answer is not Redfish" in bmc_site.refusal("node1")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        bmc_site.edit(bmc_site.bmcs.url, f"https://127.0.0.1:{closed.getsockname()[1]}")
        assert "does not answer: Connection refused" in bmc_site.refusal("node1")


@pytest.mark.slow
def test_foreign_iso_is_refused_but_leftover_b2ct_iso_is_ejected(bmc_site: BmcSite) -> None:
    """b2ct knows its own ISO by the file name, and never shows the password in another's URL."""
    bmc_site.bmcs.put_cd("node1", "http://ada:secret@127.0.0.1/firmware.iso")
    output = bmc_site.refusal("node1")
    assert "holds firmware.iso" in output and "secret" not in output
    bmc_site.bmcs.put_cd("node1", f"http://127.0.0.1/b2ct-{'0' * 32}.iso")
    bmc_site.install("node1")
    assert bmc_site.bmcs.changes[0].endswith("EjectMedia")


def test_dry_run_reports_node_states_and_changes_nothing(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")
    plan = json.loads(bmc_site.install("node1", "node2", "--consent", "--dry-run", "--json").stdout)
    assert [(node["node"], node["found"]) for node in plan["nodes"]] == [
        ("node1", "idle"),
        ("node2", "off"),
    ]
    assert "runs no VMs" in bmc_site.install("node1", "--consent", "--dry-run").stdout
    assert bmc_site.bmcs.changes == []


# Failures


@pytest.mark.slow
def test_failed_iso_insertion_leaves_the_node_running(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")
    iso_urls = watch_insertions(
        bmc_site,
        lambda request, emulate: Response(status=500) if "Insert" in request.path else emulate(),
    )
    output = bmc_site.install("node1", "--consent", code=1).stdout
    assert "firewall" in output and "not touched" in output and not resets(bmc_site)
    assert_clean(bmc_site, iso_urls)


@pytest.mark.slow
def test_old_system_booting_again_is_not_mistaken_for_the_new_one(bmc_site: BmcSite) -> None:
    """On the second install, the server boots its old system instead of the installer.

    b2ct notices this even though the same command installed that system from the same site.yml.
    ``up_flag`` makes the mock node answer ssh.
    """
    bmc_site.edit("erase: blank", "erase: b2ct")
    bmc_site.install("node1", "--consent")
    up_flag = bmc_site.folder / "nodes/node1/up"
    bmc_site.bmcs.on_power = lambda _, is_on, __: up_flag.touch() if is_on else up_flag.unlink()
    iso_urls = watch_insertions(bmc_site)
    output = bmc_site.install("node1", *ALL_CONSENTS, code=1).stdout
    assert "a system answers that this run has not installed" in output
    assert_clean(bmc_site, iso_urls)


@pytest.mark.slow
def test_install_times_out_if_the_node_never_accepts_ssh(bmc_site: BmcSite) -> None:
    """The ``on_power`` hook is disabled, so powering on installs and boots nothing."""
    bmc_site.bmcs.on_power = lambda *_: None
    iso_urls = watch_insertions(bmc_site)
    output = bmc_site.install("node1", "--timeout", "0.001", code=1).stdout
    assert "no login over ssh" in output and "look at its console" in output
    assert_clean(bmc_site, iso_urls)


@pytest.mark.slow
def test_failure_of_one_node_does_not_stop_the_other_nodes(bmc_site: BmcSite) -> None:
    failing_path = f"{bmc_site.bmcs.system('node1')['uuid']}/Actions/ComputerSystem.Reset"
    iso_urls = watch_insertions(
        bmc_site,
        lambda request, emulate: (
            Response(status=409) if failing_path in request.path else emulate()
        ),
    )
    nodes = json.loads(bmc_site.install("node1", "node2", "--json", code=1).stdout)["nodes"]
    assert [node["result"] for node in nodes] == ["failed", "installed"]
    assert "did not switch the server on" in nodes[0]["reason"]
    assert_clean(bmc_site, iso_urls)


@pytest.mark.slow
def test_failed_eject_is_reported_after_successful_install(bmc_site: BmcSite) -> None:
    watch_insertions(
        bmc_site,
        lambda request, emulate: Response(status=500) if "Eject" in request.path else emulate(),
    )
    output = bmc_site.install("node1", code=1).stdout
    assert "node1: installed" in output and "did not eject the ISO" in output
    assert bmc_site.bmcs.system("node1")["boot_device"] != "Cd"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("signal_number", "during"),
    [(signal.SIGINT, "InsertMedia"), (signal.SIGINT, ".Reset"), (signal.SIGTERM, ".Reset")],
)
def test_cleanup_after_signal_completes_despite_a_second_signal(
    bmc_site: BmcSite, monkeypatch: pytest.MonkeyPatch, signal_number: int, during: str
) -> None:
    """The first signal arrives during the request ``during``, the second during the eject.

    Each time, the BMC holds its response until b2ct has begun to stop, which shows in its closing
    of the ISO server.
    """
    bmc_site.bmcs.on_power = lambda *_: None
    stopping = threading.Event()
    real_close = run.IsoServer.close
    monkeypatch.setattr(run.IsoServer, "close", lambda self: (stopping.set(), real_close(self)))

    def interrupt(request, emulate):
        response = emulate()
        if request.path.endswith((during, "EjectMedia")):
            stopping.clear()
            os.kill(os.getpid(), signal_number)
            assert stopping.wait(LONG_TIMEOUT_S)
        return response

    iso_urls = watch_insertions(bmc_site, interrupt)
    assert "node1: interrupted" in bmc_site.install("node1", code=130).stdout
    assert resets(bmc_site) == (["On"] if during == ".Reset" else [])
    assert_clean(bmc_site, iso_urls)


# Installations


@pytest.mark.main_path
def test_all_nodes_are_installed_in_parallel(bmc_site: BmcSite) -> None:
    """A barrier holds each ISO insertion until the other node's insertion has also started.

    node1 is running, so it is shut down first, and node2 is off. ``started`` holds the installer
    configuration that each node has booted: it asks no questions and lacks the BMC password.
    """
    bmc_site.running("node1")
    barrier = threading.Barrier(2, timeout=LONG_TIMEOUT_S)
    boot_requests = []

    def intercept(request, emulate):
        if request.path.endswith("InsertMedia"):
            barrier.wait()
        if request.method == "PATCH":
            boot_requests.append(request.json["Boot"])
        return emulate()

    iso_urls = watch_insertions(bmc_site, intercept)
    result = bmc_site.install("node1", "node2", "--consent", "--json")
    assert [node["result"] for node in json.loads(result.stdout)["nodes"]] == ["installed"] * 2
    events = [json.loads(line) for line in result.stderr.splitlines() if line.startswith("{")]
    assert {event["node"] for event in events if event.get("step") == "installed"} == set(MACS)
    assert sorted(resets(bmc_site)) == ["GracefulShutdown", "On", "On"]
    assert {boot["BootSourceOverrideEnabled"] for boot in boot_requests} == {"Once"}
    assert len(set(iso_urls)) == 2
    assert "ASK='' " in bmc_site.started["node1"] and PASSWORD not in bmc_site.started["node1"]
    assert not (bmc_site.folder / "nodes/sudo-with-unknown-key").exists()
    assert_clean(bmc_site, iso_urls)


@pytest.mark.slow
def test_older_bmc_without_nic_list_is_identified_by_serial_number(bmc_site: BmcSite) -> None:
    """Such a BMC also lists its virtual drives under the manager, not under the system."""
    bmc_site.edit("  node1:\n", "  node1:\n    serial: cz2001\n")
    system_uuid = bmc_site.bmcs.system("node1")["uuid"]

    def act_as_older_bmc(request, emulate):
        response = emulate()
        if request.method == "GET" and request.path.endswith(f"Systems/{system_uuid}"):
            system = response.json | {"SerialNumber": "CZ2001 "}
            del system["VirtualMedia"], system["EthernetInterfaces"]
            response.set_data(json.dumps(system))
        return response

    iso_urls = watch_insertions(bmc_site, act_as_older_bmc)
    bmc_site.install("node1")
    assert_clean(bmc_site, iso_urls)


@pytest.mark.slow
def test_each_node_boots_the_iso_of_its_own_release(bmc_site: BmcSite) -> None:
    """node2 gets a kickstart (``%pre``) once its base ISO is added, node1 a preseed (``d-i``)."""
    bmc_site.edit("  node2:\n", "  node2:\n    release: almalinux-9\n")
    assert "b2ct base fetch almalinux-9" in bmc_site.refusal("node1", "node2", "--dry-run")
    base = make_base("el9", bmc_site.folder / "base.iso")
    added = CliRunner().invoke(main, ["base", "add", str(base), "--sha256", sha256_of(base)])
    assert added.exit_code == 0, added.output
    bmc_site.install("node1", "node2")
    assert "%pre" in bmc_site.started["node2"] and "d-i " in bmc_site.started["node1"]


@pytest.mark.slow
@pytest.mark.parametrize("action", ["Insert", ".Reset"])
def test_control_characters_in_bmc_errors_do_not_reach_the_terminal(
    bmc_site: BmcSite, action: str
) -> None:
    error = {"error": {"code": "a", "message": "no\x1b]0;title\x07\x9b2J\nnode9: installed"}}
    refusal = Response(json.dumps(error), status=409, mimetype="application/json")
    watch_insertions(
        bmc_site, lambda request, emulate: refusal if action in request.path else emulate()
    )
    output = bmc_site.install("node1", code=1).output
    assert "title" in output and "\nnode9" not in output and output.replace("\n", "").isprintable()


def test_debug_logs_the_redfish_calls_without_the_password(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")
    result = CliRunner().invoke(main, ["--debug", "install", str(bmc_site.site), "node1"])
    assert (
        f" s https {urlsplit(bmc_site.bmcs.url).netloc}: GET /redfish/v1/ -> 200" in result.stderr
    )
    assert PASSWORD not in result.output

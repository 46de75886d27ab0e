"""`b2ct install` with the emulator of sushy-tools: what it refuses, and what it leaves behind."""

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
from b2ct.remote import record
from b2ct.vendor.checksums import sha256_of
from tests.support.doubles.bmc_fixtures import MACS, BmcSite
from tests.support.doubles.bmc_install import assert_clean, edit_answers, resets, watch_insertions
from tests.support.doubles.fake_bmc import PASSWORD, USER
from tests.support.media.bases import make_base
from tests.support.waiting import LONG_TIMEOUT_S

pytestmark = pytest.mark.integration

ALL_CONSENTS = ("--consent", "--consent-to-power-cut")


# Refusals


@pytest.mark.parametrize("program", ["qemu-system-x86", "qemu-kvm", "qemu-kvm-one"])
def test_one_node_with_a_machine_stops_all_whatever_the_consent(
    bmc_site: BmcSite, program: str
) -> None:
    bmc_site.running("node2", program)
    assert "node2: it runs 1 virtual machine" in bmc_site.refusal("node1", "node2", *ALL_CONSENTS)


def test_a_machine_that_starts_while_the_iso_is_inserted_is_not_killed(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")

    def start_machine(request, answer):
        if request.path.endswith("InsertMedia"):
            bmc_site.system("node1", "node1", "old", "qemu-kvm")
        return answer()

    addresses = watch_insertions(bmc_site, start_machine)
    told = bmc_site.install("node1", *ALL_CONSENTS, code=1).stdout
    assert "it runs 1 virtual machine" in told and "not touched" in told and not resets(bmc_site)
    assert_clean(bmc_site, addresses)


def test_a_node_that_is_on_and_silent_needs_a_consent_of_its_own(bmc_site: BmcSite) -> None:
    bmc_site.bmcs.set_power("node1", "On")
    told = bmc_site.refusal("node1", "--consent")
    assert "No route to host" in told and "add --consent-to-power-cut" in told
    bmc_site.install("node1", "--consent-to-power-cut")
    assert resets(bmc_site) == ["ForceOff", "On"]


def test_an_unknown_host_key_proves_no_idle_node_but_a_busy_one(bmc_site: BmcSite) -> None:
    (bmc_site.running("node1") / "new-key").touch()
    assert "Host key verification failed" in bmc_site.refusal("node1", "--consent")
    bmc_site.system("node1", "node1", "other", "qemu-kvm")
    assert "it runs 1 virtual machine" in bmc_site.refusal("node1", *ALL_CONSENTS)


def test_erasing_needs_site_yml_and_the_option(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")
    told = bmc_site.refusal("node1", "node2", "--consent-to-power-cut")
    assert "node1: it has a running system; if that is right, add --consent" in told
    assert "node2: its disks would be erased; if that is right, add --consent" in told
    bmc_site.edit("erase: b2ct", "erase: blank")
    assert "site.yml does not allow erasing its disk" in bmc_site.refusal("node1", *ALL_CONSENTS)


def test_unfinished_work_is_named_before_the_consent_and_blocks_nothing(bmc_site: BmcSite) -> None:
    file = bmc_site.running("node1") / record.FILE.lstrip("/")
    file.parent.mkdir(parents=True)
    file.write_text(json.dumps({"serial": 1, "work": [{"command": "upgrade"}]}))
    told = bmc_site.refusal("node1")
    assert "upgrade is not finished" in told and f"first run: b2ct upgrade {bmc_site.site}" in told
    assert "add --consent" in told
    file.write_text("damaged")
    assert "is damaged" in bmc_site.install("node1", "--consent", "--dry-run").stderr


def test_other_nodes_tell_the_unfinished_work_of_a_front_end_that_is_off(bmc_site: BmcSite) -> None:
    file = bmc_site.running("node2") / record.FILE.lstrip("/")
    file.parent.mkdir(parents=True)
    work = [{"command": "upgrade"}, {"command": "node drain", "subject": "node2"}]
    file.write_text(json.dumps({"serial": 1, "work": work}))
    notes = bmc_site.install("node1", "--consent", "--dry-run").stderr
    assert "upgrade is not finished" in notes
    assert "node drain" not in notes


def test_another_machine_at_the_address_is_refused(bmc_site: BmcSite) -> None:
    bmc_site.system("node1", "node1")
    assert "its server is off, but another host answers" in bmc_site.refusal("node1", *ALL_CONSENTS)
    bmc_site.running("node1")
    bmc_site.system("node1", "node2")
    assert "node1: node2 answers at its address" in bmc_site.refusal("node1", *ALL_CONSENTS)


def test_the_board_of_another_server_is_refused(bmc_site: BmcSite) -> None:
    bmc_site.edit(MACS["node1"], "52:54:00:20:09:99")
    told = bmc_site.refusal("node1", *ALL_CONSENTS)
    assert "is not that of node1" in told and f"{MACS['node2']} (node2 in site.yml)" in told


def test_a_board_with_the_marks_of_two_nodes_is_refused(bmc_site: BmcSite) -> None:
    bmc_site.edit("  node2:\n", "  node2:\n    serial: 7XK2Q93\n")
    edit_answers(bmc_site, "Systems", SKU="7XK2Q93")
    assert "is not clearly that of node1" in bmc_site.refusal("node1", *ALL_CONSENTS)


@pytest.mark.parametrize("trust", ["fingerprint", "authority", "nothing"])
def test_no_password_goes_to_a_certificate_that_is_not_trusted(
    bmc_site: BmcSite, trust: str
) -> None:
    trustme.CA().cert_pem.write_to_path(bmc_site.site / "ca.pem")
    wrong = {"fingerprint": f', fingerprint: "{"ab" * 32}"', "authority": ", authority: ca.pem"}
    bmc_site.edit(f', fingerprint: "{bmc_site.bmcs.fingerprint}"', wrong.get(trust, ""))
    told = bmc_site.refusal("node1")
    assert "is not trusted" in told and bmc_site.bmcs.requests == []
    assert bytes.fromhex(bmc_site.bmcs.fingerprint).hex(":").upper() in told


def test_an_authority_is_trusted(bmc_site: BmcSite) -> None:
    bmc_site.edit(f'fingerprint: "{bmc_site.bmcs.fingerprint}"', "authority: ca.pem")
    assert "ca.pem is not a readable file" in bmc_site.refusal("node1")
    bmc_site.bmcs.authority.cert_pem.write_to_path(bmc_site.site / "ca.pem")
    bmc_site.install("node1", "--dry-run")


def test_a_link_to_plain_http_is_not_followed(bmc_site: BmcSite) -> None:
    with socket.create_server(("127.0.0.1", 0)) as plain:
        link = f"http://127.0.0.1:{plain.getsockname()[1]}/cards"
        edit_answers(bmc_site, "Systems", EthernetInterfaces={"@odata.id": link})
        assert "connection to the BMC has failed" in bmc_site.refusal("node1")
        plain.setblocking(False)
        with pytest.raises(BlockingIOError):
            plain.accept()


def test_passwords(bmc_site: BmcSite) -> None:
    bmc_site.vault(vault_board_passwords={"node1": "wrong"})
    told = bmc_site.refusal("node1", "node2")
    assert f"does not let {USER} in" in told and "node2: the vault has no password" in told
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
def test_boards_that_cannot_do_it(bmc_site: BmcSite) -> None:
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
def test_the_cd_of_somebody_else_stays_but_not_that_of_a_killed_run(bmc_site: BmcSite) -> None:
    bmc_site.bmcs.put_cd("node1", "http://ada:secret@127.0.0.1/firmware.iso")
    told = bmc_site.refusal("node1")
    assert "holds firmware.iso" in told and "secret" not in told
    bmc_site.bmcs.put_cd("node1", f"http://127.0.0.1/b2ct-{'0' * 32}.iso")
    bmc_site.install("node1")
    assert bmc_site.bmcs.changes[0].endswith("EjectMedia")


def test_a_dry_run_changes_nothing(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")
    plan = json.loads(bmc_site.install("node1", "node2", "--consent", "--dry-run", "--json").stdout)
    assert [(one["node"], one["found"]) for one in plan["nodes"]] == [
        ("node1", "idle"),
        ("node2", "off"),
    ]
    assert "runs no VMs" in bmc_site.install("node1", "--consent", "--dry-run").stdout
    assert bmc_site.bmcs.changes == []


# Failures


@pytest.mark.slow
def test_a_board_that_cannot_load_the_iso_leaves_the_node_running(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")
    addresses = watch_insertions(
        bmc_site,
        lambda request, answer: Response(status=500) if "Insert" in request.path else answer(),
    )
    told = bmc_site.install("node1", "--consent", code=1).stdout
    assert "firewall" in told and "not touched" in told and not resets(bmc_site)
    assert_clean(bmc_site, addresses)


@pytest.mark.slow
def test_the_old_system_is_not_taken_for_the_new_one(bmc_site: BmcSite) -> None:
    """Not even one that the same command has installed from the same site.yml."""
    bmc_site.edit("erase: blank", "erase: b2ct")
    bmc_site.install("node1", "--consent")
    up = bmc_site.folder / "nodes/node1/up"
    bmc_site.bmcs.on_power = lambda _, on, __: up.touch() if on else up.unlink()
    addresses = watch_insertions(bmc_site)
    told = bmc_site.install("node1", *ALL_CONSENTS, code=1).stdout
    assert "a system answers that this run has not installed" in told
    assert_clean(bmc_site, addresses)


@pytest.mark.slow
def test_an_installer_that_has_stopped_is_given_up(bmc_site: BmcSite) -> None:
    bmc_site.bmcs.on_power = lambda *_: None
    addresses = watch_insertions(bmc_site)
    told = bmc_site.install("node1", "--timeout", "0.001", code=1).stdout
    assert "no login over ssh" in told and "look at its console" in told
    assert_clean(bmc_site, addresses)


@pytest.mark.slow
def test_one_failure_does_not_stop_the_others(bmc_site: BmcSite) -> None:
    broken = f"{bmc_site.bmcs.system('node1')['uuid']}/Actions/ComputerSystem.Reset"
    addresses = watch_insertions(
        bmc_site,
        lambda request, answer: Response(status=409) if broken in request.path else answer(),
    )
    nodes = json.loads(bmc_site.install("node1", "node2", "--json", code=1).stdout)["nodes"]
    assert [one["result"] for one in nodes] == ["failed", "installed"]
    assert "did not switch the server on" in nodes[0]["reason"]
    assert_clean(bmc_site, addresses)


@pytest.mark.slow
def test_an_iso_that_stays_in_the_drive_is_reported(bmc_site: BmcSite) -> None:
    watch_insertions(
        bmc_site,
        lambda request, answer: Response(status=500) if "Eject" in request.path else answer(),
    )
    told = bmc_site.install("node1", code=1).stdout
    assert "node1: installed" in told and "did not eject the ISO" in told
    assert bmc_site.bmcs.system("node1")["boot_device"] != "Cd"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("number", "at"),
    [(signal.SIGINT, "InsertMedia"), (signal.SIGINT, ".Reset"), (signal.SIGTERM, ".Reset")],
)
def test_it_cleans_up_after_a_signal_and_a_second_one(
    bmc_site: BmcSite, monkeypatch: pytest.MonkeyPatch, number: int, at: str
) -> None:
    bmc_site.bmcs.on_power = lambda *_: None
    stopping = threading.Event()
    close = run.IsoServer.close
    monkeypatch.setattr(run.IsoServer, "close", lambda self: (stopping.set(), close(self)))

    def interrupt(request, answer):
        response = answer()
        if request.path.endswith((at, "EjectMedia")):
            stopping.clear()
            os.kill(os.getpid(), number)
            assert stopping.wait(LONG_TIMEOUT_S)
        return response

    addresses = watch_insertions(bmc_site, interrupt)
    assert "node1: interrupted" in bmc_site.install("node1", code=130).stdout
    assert resets(bmc_site) == (["On"] if at == ".Reset" else [])
    assert_clean(bmc_site, addresses)


# Installations


@pytest.mark.main_path
def test_all_nodes_are_installed_at_the_same_time(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")
    together = threading.Barrier(2, timeout=LONG_TIMEOUT_S)
    boot = []

    def change(request, answer):
        if request.path.endswith("InsertMedia"):
            together.wait()
        if request.method == "PATCH":
            boot.append(request.json["Boot"])
        return answer()

    addresses = watch_insertions(bmc_site, change)
    result = bmc_site.install("node1", "node2", "--consent", "--json")
    assert [one["result"] for one in json.loads(result.stdout)["nodes"]] == ["installed"] * 2
    events = [json.loads(line) for line in result.stderr.splitlines() if line.startswith("{")]
    assert {one["node"] for one in events if one.get("step") == "installed"} == set(MACS)
    assert sorted(resets(bmc_site)) == ["GracefulShutdown", "On", "On"]
    assert {one["BootSourceOverrideEnabled"] for one in boot} == {"Once"}
    assert len(set(addresses)) == 2
    assert "ASK='' " in bmc_site.started["node1"] and PASSWORD not in bmc_site.started["node1"]
    assert not (bmc_site.folder / "nodes/sudo-with-unknown-key").exists()
    assert_clean(bmc_site, addresses)


@pytest.mark.slow
def test_an_older_board_that_knows_only_the_serial_number(bmc_site: BmcSite) -> None:
    """It has its drives at the manager."""
    bmc_site.edit("  node1:\n", "  node1:\n    serial: cz2001\n")
    own = bmc_site.bmcs.system("node1")["uuid"]

    def older(request, answer):
        response = answer()
        if request.method == "GET" and request.path.endswith(f"Systems/{own}"):
            system = response.json | {"SerialNumber": "CZ2001 "}
            del system["VirtualMedia"], system["EthernetInterfaces"]
            response.set_data(json.dumps(system))
        return response

    addresses = watch_insertions(bmc_site, older)
    bmc_site.install("node1")
    assert_clean(bmc_site, addresses)


@pytest.mark.slow
def test_each_release_gets_its_iso(bmc_site: BmcSite) -> None:
    bmc_site.edit("  node2:\n", "  node2:\n    release: almalinux-9\n")
    assert "b2ct base fetch almalinux-9" in bmc_site.refusal("node1", "node2", "--dry-run")
    base = make_base("el9", bmc_site.folder / "base.iso")
    added = CliRunner().invoke(main, ["base", "add", str(base), "--sha256", sha256_of(base)])
    assert added.exit_code == 0, added.output
    bmc_site.install("node1", "node2")
    assert "%pre" in bmc_site.started["node2"] and "d-i " in bmc_site.started["node1"]


@pytest.mark.slow
@pytest.mark.parametrize("action", ["Insert", ".Reset"])
def test_a_boards_text_cannot_control_the_terminal(bmc_site: BmcSite, action: str) -> None:
    error = {"error": {"code": "a", "message": "no\x1b]0;title\x07\x9b2J\nnode9: installed"}}
    refusal = Response(json.dumps(error), status=409, mimetype="application/json")
    watch_insertions(
        bmc_site, lambda request, answer: refusal if action in request.path else answer()
    )
    told = bmc_site.install("node1", code=1).output
    assert "title" in told and "\nnode9" not in told and told.replace("\n", "").isprintable()


def test_debug_logs_the_redfish_calls_without_the_password(bmc_site: BmcSite) -> None:
    bmc_site.running("node1")
    result = CliRunner().invoke(main, ["--debug", "install", str(bmc_site.site), "node1"])
    assert (
        f" s https {urlsplit(bmc_site.bmcs.url).netloc}: GET /redfish/v1/ -> 200" in result.stderr
    )
    assert PASSWORD not in result.output

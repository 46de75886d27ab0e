"""Workers for an organisation: what `b2ct workers` says, and DIRAC's own client against oned."""

from __future__ import annotations

import contextlib
import json
import shutil
import ssl
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import trustme
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.load import load_site
from b2ct.model import Site
from b2ct.model.services.workers import StartedBy
from b2ct.opennebula.workers import access as access_module
from b2ct.opennebula.workers.access import CloudAccess
from b2ct.opennebula.workers.handover import Handover
from b2ct.opennebula.workers.probe import probe
from tests.support.doubles.oned import Fault, Oned
from tests.support.node.filter_calls import running_filter
from tests.support.node.node_programs import install_program, oned_replacements
from tests.support.opennebula.client import Client
from tests.support.opennebula.dirac import Dirac
from tests.support.opennebula.fixtures import ModuleCloud
from tests.support.opennebula.objects_role import BELLE_PASSWORD, EXAMPLE, run_objects_role
from tests.support.waiting import until

pytestmark = pytest.mark.integration


@contextlib.contextmanager
def over_tls(oned: Oned, host: str = "localhost") -> Iterator[CloudAccess]:
    """Let oned answer over TLS and through the filter, as on a front-end."""
    authority = trustme.CA()
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("localhost").configure_cert(context)
    pem = authority.cert_pem.bytes().decode()
    with running_filter(oned.endpoint, context) as port:
        yield CloudAccess(host, port, pem, {"belle": BELLE_PASSWORD})


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """Give the example site, with as many workers as the double's hosts can hold."""
    folder = shutil.copytree(EXAMPLE, tmp_path / "site")
    file = folder / "site.yml"
    text = file.read_text()
    assert text.count("number: 50") == 1
    file.write_text(text.replace("number: 50", "number: 3"))
    return folder


def handover(site: Site, access: CloudAccess, with_password: bool = True) -> Handover:
    return Handover(site, "belle", site.workers["belle"], access, with_password)


@pytest.mark.slow
def test_dirac_fills_the_cloud_again_and_again(
    site: Path, tmp_path: Path, make_oned: Callable[..., Oned]
) -> None:
    """From site.yml through the role to DIRAC: nothing in between is written for the test."""
    hooks = tmp_path / "hooks"
    hooks.mkdir()
    with make_oned(hooks=hooks) as oned, over_tls(oned) as access:
        run_objects_role(
            ModuleCloud(oned, tmp_path / "one_auth"), tmp_path, "--limit", "control1", site=site
        )
        model = load_site(site)
        with contextlib.closing(Dirac(tmp_path / "dirac", handover(model, access))) as dirac:
            _fill(dirac, oned, access, model, hooks, tmp_path)


@pytest.mark.slow
def test_nobody_else_gets_an_address_in_an_own_network(
    site: Path, tmp_path: Path, make_oned: Callable[..., Oned]
) -> None:
    """Not even a user whom site.yml does not know, and who is added later."""
    file = site / "site.yml"
    file.write_text(file.read_text().replace("number: 3", "number: 3\n    own_network: true"))
    with make_oned(hooks=tmp_path) as oned:
        cloud = ModuleCloud(oned, tmp_path / "one_auth")
        run_objects_role(cloud, tmp_path, "--limit", "control1", site=site)
        admin = Client(oned)
        admin("one.user.allocate", "eve", "her-password", "", [])
        admin("one.secgroup.chmod", 100, *[1, 1, 0, 0, 0, 0, 1, 0, 0])  # that of public
        card = 'NIC=[NETWORK="{}",NETWORK_UNAME="oneadmin"]'
        started = {}
        for network in ("private", "public"):
            text = f'NAME="{network}"\nCPU=1\nMEMORY=1\n{card.format(network)}'
            template = admin("one.template.allocate", text)
            admin("one.template.chmod", template, *[1, 1, 0, 0, 0, 0, 1, 0, 0])
            eve = Client(oned, "eve:her-password")
            started[network] = eve("one.template.instantiate", template, "")
        assert "limit of 0 reached for LEASES quota in NETWORK" in str(started["private"])
        assert isinstance(started["public"], int)
        assert isinstance(
            Client(oned, f"belle:{BELLE_PASSWORD}")("one.template.instantiate", 0, ""), int
        )
        closed = {"all_users": True, "networks": {"private": {"LEASES": 0}}}
        assert cloud.run("quota", **closed)["changed"] is False
        assert cloud.run("quota", **closed, state="absent")["changed"] is True
        assert cloud.run("quota", **closed, state="absent")["changed"] is False


def _fill(
    dirac: Dirac, oned: Oned, access: CloudAccess, model: Site, hooks: Path, folder: Path
) -> None:
    def finish() -> None:
        """Let all workers switch themselves off, as after their last job."""
        for one in oned.world.live_vms():
            one["fate"]["off"] = 0.0
            one["due"] = 0.0

    assert dirac.free() == 3
    answer = dirac.submit(3)
    assert len(answer["Value"]) == 3, answer
    until("the workers run", lambda: {one["lcm"] for one in oned.world.live_vms()} == {3})
    assert dirac.free() == 0
    assert "Failed to submit" in dirac.submit(1)["Message"], "the quota allows no fourth one"

    # Without the hook, finished workers block the cloud, and DIRAC's own clean-up fails.
    finish()
    until("all workers are off", lambda: {one["state"] for one in oned.world.live_vms()} == {8})
    assert dirac.free() == 0
    assert "Failed to clean up" in dirac("cleanupPilots")["Message"]
    assert set(dirac("getJobStatus", answer["Value"])["Value"].values()) == {"Unknown"}
    assert dirac.free() == 0
    (problem,) = probe(access, "belle", model.workers["belle"]).problems
    assert problem.startswith("3 finished workers still count as running")

    hook = install_program(
        "finished_workers",
        hooks / "b2ct/finished_workers",
        oned_replacements(oned.endpoint, folder / "one_auth"),
    )
    subprocess.run([str(hook)], check=True)
    for _ in range(3):
        until("DIRAC sees room again", lambda: dirac.free() == 3)
        assert len(dirac.submit(3)["Value"]) == 3
        until("the workers run", lambda: {one["lcm"] for one in oned.world.live_vms()} == {3})
        finish()
        until("oned's hook has removed them", lambda: not oned.world.live_vms())
    assert probe(access, "belle", model.workers["belle"]).problems == ()


@pytest.fixture
def cloud(make_oned: Callable[..., Oned]) -> Iterator[tuple[Oned, CloudAccess]]:
    """Give oned with the user, image and template of the example's workers, over TLS."""
    with make_oned() as oned, over_tls(oned) as access:
        call = Client(oned)
        group = call("one.group.allocate", "belle")
        call("one.user.allocate", "belle", BELLE_PASSWORD, "core", [group])
        call("one.image.allocate", 'NAME="worker"\nSIZE=100', 1)
        call("one.image.chmod", 0, *[-1] * 6, 1, 0, 0)
        number = call("one.template.allocate", 'NAME="belle"\nCPU="4"\nMEMORY="8192"')
        call("one.template.chown", number, -1, group)
        call("one.template.chmod", number, -1, -1, -1, 1, 0, 0, -1, -1, -1)
        yield oned, access


def test_a_context_of_its_own_needs_the_right_to_create_templates(
    cloud: tuple[Oned, CloudAccess],
) -> None:
    """DIRAC always sends one; so the site gives its user this right."""
    as_belle = Client(cloud[0], f"belle:{BELLE_PASSWORD}")
    assert as_belle("one.template.instantiate", 0, "plain", False, "") == 0
    refusal = as_belle("one.template.instantiate", 0, "own", False, 'CONTEXT=[NETWORK="YES"]')
    assert "Not authorized to perform CREATE TEMPLATE" in refusal


def problems(cloud: tuple[Oned, CloudAccess]) -> tuple[str, ...]:
    return probe(cloud[1], "belle", load_site(EXAMPLE).workers["belle"]).problems


def test_probe_finds_nothing_wrong(cloud: tuple[Oned, CloudAccess]) -> None:
    assert problems(cloud) == ()
    calls = [method for method, *_ in cloud[0].calls[-3:]]
    assert calls == ["one.imagepool.info", "one.templatepool.info", "one.vmpool.info"]


def test_probe_finds_a_template_that_dirac_cannot_read(cloud: tuple[Oned, CloudAccess]) -> None:
    call = Client(cloud[0])
    number = call("one.template.allocate", 'NAME="tiny"\nCPU="0.5"\nMEMORY="512"')
    assert problems(cloud) == (), "the user does not see it"
    call("one.template.chmod", number, *[-1] * 6, 1, 0, 0)
    (problem,) = problems(cloud)
    assert problem.startswith("the template 'tiny' has CPU = 0.5, which DIRAC cannot read")
    assert problem.endswith("onetemplate chmod 1 600")


def test_probe_finds_what_is_hidden(cloud: tuple[Oned, CloudAccess]) -> None:
    call = Client(cloud[0])
    call("one.template.chmod", 0, *[0] * 9)
    call("one.image.chmod", 0, *[0] * 9)
    assert [problem.partition(";")[0] for problem in problems(cloud)] == [
        "the user cannot see the image 'worker'",
        "the user cannot see the template 'belle'",
    ]


def test_probe_says_why_there_is_no_answer(cloud: tuple[Oned, CloudAccess]) -> None:
    oned, access = cloud
    workers = load_site(EXAMPLE).workers["belle"]
    wrong = {
        "is not valid: ": replace(access, authority=trustme.CA().cert_pem.bytes().decode()),
        "OpenNebula refuses one.imagepool.info to 'belle'": replace(
            access, passwords={"belle": "wrong"}
        ),
        "does not answer": replace(access, port=1),
        "the password of 'belle' is unknown": replace(access, passwords={}),
    }
    for words, broken in wrong.items():
        with pytest.raises(B2ctError, match=words):
            probe(broken, "belle", workers)
    oned.faults = [Fault("one.imagepool.info", "502", times=9)]
    with pytest.raises(B2ctError, match="HTTP status 502"):
        probe(access, "belle", workers)


def test_handover_has_no_password_unless_asked() -> None:
    site = load_site(EXAMPLE)
    access = CloudAccess(
        "cloud.example.org", 443, "-----BEGIN CERTIFICATE-----\nQUJD\n", {"belle": BELLE_PASSWORD}
    )
    for text in (handover(site, access, False), access):
        assert BELLE_PASSWORD not in repr(text)
    silent = handover(site, access, False)
    assert BELLE_PASSWORD not in silent.as_text() + json.dumps(silent.as_json())
    asked = handover(site, access)
    assert asked.as_text().count(BELLE_PASSWORD) == 2
    assert asked.as_json()["password"] == BELLE_PASSWORD
    assert f"[{asked.as_json()['element']}]" in asked.as_text(), "the section of cloud.auth"
    text = silent.as_text()
    for part in (
        "https://cloud.example.org:443/RPC2",
        "4 processors, 8 GiB of memory, 40 GiB of disk",
        "50 workers at a time",
        "belle.cern.ch, belle.kek.jp",
        "QUJD",
        "Instance_Flavor = name:belle",
        "maxCPUTime = 5700",
        "secret = <password>",
    ):
        assert part in text


def test_handover_for_slurm_has_no_part_for_dirac(site: Path) -> None:
    model = load_site(site)
    one = model.workers["belle"].model_copy(update={"started_by": StartedBy.SLURM})
    access = CloudAccess("cloud.example.org", 443, "", {})
    text = Handover(model, "belle", one, access, False).as_text()
    assert "DIRAC" not in text
    assert "CERTIFICATE" not in text


@pytest.fixture
def command(
    site: Path, cloud: tuple[Oned, CloudAccess], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Callable[..., Result]:
    """Run `b2ct workers` for a site whose control node is this machine."""
    authority = tmp_path / "ca.pem"
    authority.write_text(cloud[1].authority)
    monkeypatch.setattr(access_module, "_CA_FILE", str(authority))
    monkeypatch.setattr(access_module, "HTTPS_PORT", cloud[1].port)
    monkeypatch.setattr(access_module, "public_name", lambda site: "localhost")
    for name in ("B2CT_VAULT_PASSWORD_FILE", "ANSIBLE_VAULT_PASSWORD_FILE"):
        monkeypatch.delenv(name, raising=False)
    (site / "group_vars").mkdir()
    (site / "group_vars" / "all.yml").write_text(
        "ansible_connection: local\nansible_become: false\n"
    )

    def run(*words: str, vault: bool = True) -> Result:
        password = ["--vault-password-file", str(EXAMPLE / "vault-password.example")]
        return CliRunner().invoke(
            main, ["workers", words[0], str(site), *words[1:], *(password if vault else [])]
        )

    return run


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:AnsibleCollectionFinder has already been configured")
def test_probe_finds_hypervisors_that_are_too_small(
    command: Callable[..., Result], cloud: tuple[Oned, CloudAccess], site: Path, tmp_path: Path
) -> None:
    """The double's hosts have 8 processors and 16 GiB: 2 workers each, and the site allows 3."""
    variables = {
        "opennebula_frontend_failover_address": "",
        "opennebula_frontend_active": True,
        "opennebula_objects_endpoint": cloud[0].endpoint,
        "opennebula_objects_auth_file": str(tmp_path / "one_auth"),
    }
    (site / "host_vars").mkdir()
    (site / "host_vars" / "control1.json").write_text(json.dumps(variables))
    call = Client(cloud[0])
    call("one.host.allocate", "node1", "kvm", "kvm", -1)
    ready = "<MAX_CPU>800</MAX_CPU>"
    until("node1 is monitored", lambda: ready in call("one.hostpool.info"))
    told = command("probe")
    assert (told.exit_code, "memory for 2 of these workers" in told.stdout) == (1, True), (
        told.output
    )
    call("one.host.allocate", "node2", "kvm", "kvm", -1)
    until("node2 is monitored", lambda: call("one.hostpool.info").count(ready) == 2)
    assert command("probe").exit_code == 0


# Other tests import the collection before Ansible's loader is there.
@pytest.mark.filterwarnings("ignore:AnsibleCollectionFinder has already been configured")
@pytest.mark.main_path
def test_commands(command: Callable[..., Result], cloud: tuple[Oned, CloudAccess]) -> None:
    told = command("handover", vault=False)
    assert told.exit_code == 0, told.output
    assert cloud[1].authority.strip() in told.stdout
    assert BELLE_PASSWORD not in told.output
    assert BELLE_PASSWORD in command("handover", "belle", "--with-password").stdout
    told = command("probe", "--json")
    assert (told.exit_code, json.loads(told.stdout)["good"]) == (0, True), told.output
    Client(cloud[0])("one.template.chmod", 0, *[0] * 9)
    told = command("probe", "belle")
    assert told.exit_code == 1
    assert "problem: the user cannot see the template 'belle'" in told.stdout
    for words, message in (
        (("probe", "bele"), "unknown workers 'bele'\n  hint: did you mean 'belle'?"),
        (("probe",), "the password of 'belle' is unknown"),
        (("handover", "--with-password"), "the password of 'belle' is unknown"),
    ):
        told = command(*words, vault=False)
        assert told.exit_code == 2
        assert message in told.stderr

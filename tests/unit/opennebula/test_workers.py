"""Workers for an organisation: the ``b2ct workers`` commands, and DIRAC's client against oned."""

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
def serving_over_tls(oned: Oned, host: str = "localhost") -> Iterator[CloudAccess]:
    """Serve oned over TLS and through the guard's filter, as a front-end does; yield the access."""
    ca = trustme.CA()
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    ca.issue_cert("localhost").configure_cert(context)
    pem = ca.cert_pem.bytes().decode()
    with running_filter(oned.endpoint, context) as port:
        yield CloudAccess(host, port, pem, {"belle": BELLE_PASSWORD})


@pytest.fixture
def site_folder(tmp_path: Path) -> Path:
    """Return a copy of the example site with only 3 workers, which fit on the mock's hosts."""
    folder = shutil.copytree(EXAMPLE, tmp_path / "site")
    file = folder / "site.yml"
    text = file.read_text()
    assert text.count("number: 50") == 1
    file.write_text(text.replace("number: 50", "number: 3"))
    return folder


def belle_handover(site: Site, access: CloudAccess, with_password: bool = True) -> Handover:
    return Handover(site, "belle", site.workers["belle"], access, with_password)


@pytest.mark.slow
def test_dirac_repeatedly_fills_its_quota_as_finished_workers_are_removed(
    site_folder: Path, tmp_path: Path, make_oned: Callable[..., Oned]
) -> None:
    """End to end: the real role configures oned from site.yml, and DIRAC's client uses it."""
    hooks = tmp_path / "hooks"
    hooks.mkdir()
    with make_oned(hooks=hooks) as oned, serving_over_tls(oned) as access:
        run_objects_role(
            ModuleCloud(oned, tmp_path / "one_auth"),
            tmp_path,
            "--limit",
            "control1",
            site=site_folder,
        )
        site_model = load_site(site_folder)
        with contextlib.closing(
            Dirac(tmp_path / "dirac", belle_handover(site_model, access))
        ) as dirac:
            _run_dirac_cycles(dirac, oned, access, site_model, hooks, tmp_path)


@pytest.mark.slow
def test_own_network_gives_leases_only_to_the_workers_user(
    site_folder: Path, tmp_path: Path, make_oned: Callable[..., Oned]
) -> None:
    """This holds even for eve, who is not in site.yml and is created after the deployment.

    The workers' network ``private`` has a default quota of 0 leases. eve can still use ``public``,
    and belle her own template.
    """
    file = site_folder / "site.yml"
    file.write_text(file.read_text().replace("number: 3", "number: 3\n    own_network: true"))
    with make_oned(hooks=tmp_path) as oned:
        cloud = ModuleCloud(oned, tmp_path / "one_auth")
        run_objects_role(cloud, tmp_path, "--limit", "control1", site=site_folder)
        admin = Client(oned)
        admin("one.user.allocate", "eve", "her-password", "", [])
        # Security group 100 is that of the network public.
        admin("one.secgroup.chmod", 100, *[1, 1, 0, 0, 0, 0, 1, 0, 0])
        nic_template = 'NIC=[NETWORK="{}",NETWORK_UNAME="oneadmin"]'
        results = {}
        for network in ("private", "public"):
            template_text = f'NAME="{network}"\nCPU=1\nMEMORY=1\n{nic_template.format(network)}'
            template_id = admin("one.template.allocate", template_text)
            admin("one.template.chmod", template_id, *[1, 1, 0, 0, 0, 0, 1, 0, 0])
            eve = Client(oned, "eve:her-password")
            results[network] = eve("one.template.instantiate", template_id, "")
        assert "limit of 0 reached for LEASES quota in NETWORK" in str(results["private"])
        assert isinstance(results["public"], int)
        assert isinstance(
            Client(oned, f"belle:{BELLE_PASSWORD}")("one.template.instantiate", 0, ""), int
        )
        zero_lease_quota = {"all_users": True, "networks": {"private": {"LEASES": 0}}}
        assert cloud.run("quota", **zero_lease_quota)["changed"] is False
        assert cloud.run("quota", **zero_lease_quota, state="absent")["changed"] is True
        assert cloud.run("quota", **zero_lease_quota, state="absent")["changed"] is False


def _run_dirac_cycles(
    dirac: Dirac,
    oned: Oned,
    access: CloudAccess,
    site_model: Site,
    hooks_folder: Path,
    folder: Path,
) -> None:
    """Fill the quota through DIRAC, first without the finished-workers hook and then with it."""

    def finish_workers() -> None:
        """Let all workers switch themselves off, as after their last job."""
        for vm in oned.world.live_vms():
            vm["fate"]["off"] = 0.0
            vm["due"] = 0.0

    assert dirac.free() == 3
    submission = dirac.submit(3)
    assert len(submission["Value"]) == 3, submission
    until("the workers run", lambda: {vm["lcm"] for vm in oned.world.live_vms()} == {3})
    assert dirac.free() == 0
    assert "Failed to submit" in dirac.submit(1)["Message"], "the quota allows no fourth one"

    # Without the hook, finished workers block the cloud, and DIRAC's own clean-up fails.
    finish_workers()
    until("all workers are off", lambda: {vm["state"] for vm in oned.world.live_vms()} == {8})
    assert dirac.free() == 0
    assert "Failed to clean up" in dirac("cleanupPilots")["Message"]
    assert set(dirac("getJobStatus", submission["Value"])["Value"].values()) == {"Unknown"}
    assert dirac.free() == 0
    (problem,) = probe(access, "belle", site_model.workers["belle"]).problems
    assert problem.startswith("3 finished workers still count as running")

    hook = install_program(
        "finished_workers",
        hooks_folder / "b2ct/finished_workers",
        oned_replacements(oned.endpoint, folder / "one_auth"),
    )
    subprocess.run([str(hook)], check=True)
    for _ in range(3):
        until("DIRAC sees room again", lambda: dirac.free() == 3)
        assert len(dirac.submit(3)["Value"]) == 3
        until("the workers run", lambda: {vm["lcm"] for vm in oned.world.live_vms()} == {3})
        finish_workers()
        until("oned's hook has removed them", lambda: not oned.world.live_vms())
    assert probe(access, "belle", site_model.workers["belle"]).problems == ()


@pytest.fixture
def oned_and_access(make_oned: Callable[..., Oned]) -> Iterator[tuple[Oned, CloudAccess]]:
    """Yield the oned mock, with the workers' user, image and template, and its TLS access."""
    with make_oned() as oned, serving_over_tls(oned) as access:
        admin = Client(oned)
        group_id = admin("one.group.allocate", "belle")
        admin("one.user.allocate", "belle", BELLE_PASSWORD, "core", [group_id])
        admin("one.image.allocate", 'NAME="worker"\nSIZE=100', 1)
        admin("one.image.chmod", 0, *[-1] * 6, 1, 0, 0)
        template_id = admin("one.template.allocate", 'NAME="belle"\nCPU="4"\nMEMORY="8192"')
        admin("one.template.chown", template_id, -1, group_id)
        admin("one.template.chmod", template_id, -1, -1, -1, 1, 0, 0, -1, -1, -1)
        yield oned, access


def test_custom_context_needs_the_right_to_create_templates(
    oned_and_access: tuple[Oned, CloudAccess],
) -> None:
    """DIRAC always sends a CONTEXT, so b2ct grants this right to the workers' user."""
    as_belle = Client(oned_and_access[0], f"belle:{BELLE_PASSWORD}")
    assert as_belle("one.template.instantiate", 0, "plain", False, "") == 0
    refusal = as_belle("one.template.instantiate", 0, "own", False, 'CONTEXT=[NETWORK="YES"]')
    assert "Not authorized to perform CREATE TEMPLATE" in refusal


def probe_problems(oned_and_access: tuple[Oned, CloudAccess]) -> tuple[str, ...]:
    return probe(oned_and_access[1], "belle", load_site(EXAMPLE).workers["belle"]).problems


def test_probe_of_a_correct_setup_reads_three_pools_and_finds_no_problem(
    oned_and_access: tuple[Oned, CloudAccess],
) -> None:
    assert probe_problems(oned_and_access) == ()
    calls = [method for method, *_ in oned_and_access[0].calls[-3:]]
    assert calls == ["one.imagepool.info", "one.templatepool.info", "one.vmpool.info"]


def test_probe_finds_a_template_that_dirac_cannot_read(
    oned_and_access: tuple[Oned, CloudAccess],
) -> None:
    """DIRAC cannot parse a fractional CPU, in any template that its user can see."""
    admin = Client(oned_and_access[0])
    template_id = admin("one.template.allocate", 'NAME="tiny"\nCPU="0.5"\nMEMORY="512"')
    assert probe_problems(oned_and_access) == (), "the user does not see it"
    admin("one.template.chmod", template_id, *[-1] * 6, 1, 0, 0)
    (problem,) = probe_problems(oned_and_access)
    assert problem.startswith("the template 'tiny' has CPU = 0.5, which DIRAC cannot read")
    assert problem.endswith("onetemplate chmod 1 600")


def test_probe_reports_an_image_and_template_that_the_user_cannot_see(
    oned_and_access: tuple[Oned, CloudAccess],
) -> None:
    admin = Client(oned_and_access[0])
    admin("one.template.chmod", 0, *[0] * 9)
    admin("one.image.chmod", 0, *[0] * 9)
    assert [problem.partition(";")[0] for problem in probe_problems(oned_and_access)] == [
        "the user cannot see the image 'worker'",
        "the user cannot see the template 'belle'",
    ]


def test_probe_explains_tls_login_and_connection_failures(
    oned_and_access: tuple[Oned, CloudAccess],
) -> None:
    oned, access = oned_and_access
    workers = load_site(EXAMPLE).workers["belle"]
    access_by_error = {
        "is not valid: ": replace(access, authority=trustme.CA().cert_pem.bytes().decode()),
        "OpenNebula refuses one.imagepool.info to 'belle'": replace(
            access, passwords={"belle": "wrong"}
        ),
        "does not answer": replace(access, port=1),
        "the password of 'belle' is unknown": replace(access, passwords={}),
    }
    for message, broken_access in access_by_error.items():
        with pytest.raises(B2ctError, match=message):
            probe(broken_access, "belle", workers)
    oned.faults = [Fault("one.imagepool.info", "502", times=9)]
    with pytest.raises(B2ctError, match="HTTP status 502"):
        probe(access, "belle", workers)


def test_handover_has_no_password_unless_asked() -> None:
    """The handover is the text that tells an organisation how to start its workers here.

    The test also checks the facts in it: the endpoint, the size, the limits and DIRAC's settings.
    """
    site = load_site(EXAMPLE)
    access = CloudAccess(
        "cloud.example.org", 443, "-----BEGIN CERTIFICATE-----\nQUJD\n", {"belle": BELLE_PASSWORD}
    )
    for text in (belle_handover(site, access, False), access):
        assert BELLE_PASSWORD not in repr(text)
    without_password = belle_handover(site, access, False)
    assert BELLE_PASSWORD not in without_password.as_text() + json.dumps(without_password.as_json())
    with_password = belle_handover(site, access)
    assert with_password.as_text().count(BELLE_PASSWORD) == 2
    assert with_password.as_json()["password"] == BELLE_PASSWORD
    assert f"[{with_password.as_json()['element']}]" in with_password.as_text(), (
        "the section of cloud.auth"
    )
    text = without_password.as_text()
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


def test_handover_for_slurm_has_no_part_for_dirac(site_folder: Path) -> None:
    site_model = load_site(site_folder)
    slurm_workers = site_model.workers["belle"].model_copy(update={"started_by": StartedBy.SLURM})
    access = CloudAccess("cloud.example.org", 443, "", {})
    text = Handover(site_model, "belle", slurm_workers, access, False).as_text()
    assert "DIRAC" not in text
    assert "CERTIFICATE" not in text


@pytest.fixture
def run_workers_command(
    site_folder: Path,
    oned_and_access: tuple[Oned, CloudAccess],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> Callable[..., Result]:
    """Return a function that runs ``b2ct workers`` for a site whose control node is local."""
    ca_file = tmp_path / "ca.pem"
    ca_file.write_text(oned_and_access[1].authority)
    monkeypatch.setattr(access_module, "_CA_FILE", str(ca_file))
    monkeypatch.setattr(access_module, "HTTPS_PORT", oned_and_access[1].port)
    monkeypatch.setattr(access_module, "public_name", lambda site: "localhost")
    for name in ("B2CT_VAULT_PASSWORD_FILE", "ANSIBLE_VAULT_PASSWORD_FILE"):
        monkeypatch.delenv(name, raising=False)
    (site_folder / "group_vars").mkdir()
    (site_folder / "group_vars" / "all.yml").write_text(
        "ansible_connection: local\nansible_become: false\n"
    )

    def run(*arguments: str, vault: bool = True) -> Result:
        vault_options = ["--vault-password-file", str(EXAMPLE / "vault-password.example")]
        return CliRunner().invoke(
            main,
            [
                "workers",
                arguments[0],
                str(site_folder),
                *arguments[1:],
                *(vault_options if vault else []),
            ],
        )

    return run


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:AnsibleCollectionFinder has already been configured")
def test_probe_finds_hypervisors_that_are_too_small(
    run_workers_command: Callable[..., Result],
    oned_and_access: tuple[Oned, CloudAccess],
    site_folder: Path,
    tmp_path: Path,
) -> None:
    """Each mock host (8 CPUs, 16 GiB) holds 2 workers, but the site allows 3."""
    variables = {
        "opennebula_frontend_failover_address": "",
        "opennebula_frontend_active": True,
        "opennebula_objects_endpoint": oned_and_access[0].endpoint,
        "opennebula_objects_auth_file": str(tmp_path / "one_auth"),
    }
    (site_folder / "host_vars").mkdir()
    (site_folder / "host_vars" / "control1.json").write_text(json.dumps(variables))
    admin = Client(oned_and_access[0])
    admin("one.host.allocate", "node1", "kvm", "kvm", -1)
    monitored_marker = "<MAX_CPU>800</MAX_CPU>"
    until("node1 is monitored", lambda: monitored_marker in admin("one.hostpool.info"))
    result = run_workers_command("probe")
    assert (result.exit_code, "memory for 2 of these workers" in result.stdout) == (1, True), (
        result.output
    )
    admin("one.host.allocate", "node2", "kvm", "kvm", -1)
    until("node2 is monitored", lambda: admin("one.hostpool.info").count(monitored_marker) == 2)
    assert run_workers_command("probe").exit_code == 0


# Other tests import the collection before Ansible's collection loader is installed.
@pytest.mark.filterwarnings("ignore:AnsibleCollectionFinder has already been configured")
@pytest.mark.main_path
def test_handover_and_probe_commands_give_expected_output_and_exit_codes(
    run_workers_command: Callable[..., Result], oned_and_access: tuple[Oned, CloudAccess]
) -> None:
    result = run_workers_command("handover", vault=False)
    assert result.exit_code == 0, result.output
    assert oned_and_access[1].authority.strip() in result.stdout
    assert BELLE_PASSWORD not in result.output
    assert BELLE_PASSWORD in run_workers_command("handover", "belle", "--with-password").stdout
    result = run_workers_command("probe", "--json")
    assert (result.exit_code, json.loads(result.stdout)["good"]) == (0, True), result.output
    Client(oned_and_access[0])("one.template.chmod", 0, *[0] * 9)
    result = run_workers_command("probe", "belle")
    assert result.exit_code == 1
    assert "problem: the user cannot see the template 'belle'" in result.stdout
    for arguments, message in (
        (("probe", "bele"), "unknown workers 'bele'\n  hint: did you mean 'belle'?"),
        (("probe",), "the password of 'belle' is unknown"),
        (("handover", "--with-password"), "the password of 'belle' is unknown"),
    ):
        result = run_workers_command(*arguments, vault=False)
        assert result.exit_code == 2
        assert message in result.stderr

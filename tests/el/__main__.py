"""``make el-test ISO=FILE``: install and verify servers in QEMU from a distribution's boot ISO.

It installs servers of the example site by one of the methods in ``cases.py``, deploys the ``base``
stage to them and runs ``b2ct verify --only base``. See README.md.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path

import click

from b2ct.cli import exit_with_error
from b2ct.downloads.resolve import VerifiedBase
from b2ct.errors import B2ctError
from b2ct.lab.accel import choose_accelerator
from b2ct.lab.make import free_memory_mib, free_ports
from b2ct.load import VaultOptions, load_secrets, load_site
from b2ct.render.el.facts import FACTS
from b2ct.system.process import contained
from b2ct.text.console import ProgressPrinter, human_size
from iso_builder.errors import MediaError
from tests.boot.qemu import QemuVm, VmError
from tests.boot.ssh import Ssh
from tests.el import medium
from tests.el.cases import CASES, InstallCase, InstallContext
from tests.el.installed import check_installed
from tests.el.medium import Product
from tests.el.site import MEMORY_MIB, NODES, password_file, write_site
from tests.el.vms import ServerVm, StatusLine

RUNS = Path(__file__).parents[2] / "build/el-test"
#: Space for the installed disks, in addition to the USB key image.
REQUIRED_DISK_BYTES = 20 << 30
#: Memory for the installed VMs, which run together. The installer VMs run one at a time.
FREE_MIB = len(NODES) * (MEMORY_MIB + 256)
_SSH_LIMIT_S = 1800
_EXIT_FAILED = 1


@dataclass(frozen=True)
class RunOptions:
    """The options of a run.

    ``authority`` is the mirror's CA certificate as PEM text. If ``deploys`` is false, the run ends
    at the SSH login.
    """

    case: InstallCase
    deploys: bool
    mirror: str
    authority: str
    time_server: str
    cvmfs: Mapping[str, str]


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--iso", envvar="ISO", default="", help="The vendor's boot ISO.")
@click.option("--sha256", envvar="SHA256", default="", help="Its SHA256, if no signed list has it.")
@click.option("--mirror", envvar="MIRROR", default="", help="Base address of the packages.")
@click.option("--mirror-ca", envvar="MIRROR_CA", default="", help="PEM file of the mirror's CA.")
@click.option("--case", envvar="CASE", type=click.Choice(list(CASES)), default="example")
@click.option("--until", envvar="UNTIL", type=click.Choice(["ssh", "verify"]), default="verify")
@click.option("--time-server", envvar="TIME_SERVER", default="pool.ntp.org", show_default=True)
@click.option("--cvmfs-mirror", "package_repository", envvar="CVMFS_MIRROR", help="For `worker`.")
@click.option("--cvmfs-key", "gpg_key", envvar="CVMFS_KEY", help="URL of its signing key.")
@click.option("--cvmfs-fingerprint", "gpg_fingerprint", envvar="CVMFS_FINGERPRINT")
def command(
    *,
    iso: str,
    sha256: str,
    mirror: str,
    mirror_ca: str,
    case: str,
    until: str,
    time_server: str,
    **cvmfs: str | None,
) -> None:
    """Install servers of the example site from a vendor's ISO, and check them."""
    try:
        if not iso:
            hint = "make el-test ISO=~/Downloads/AlmaLinux-9-latest-x86_64-boot.iso"
            raise B2ctError("no ISO is named", hint)
        file, mirror = Path(iso).expanduser(), mirror.rstrip("/")
        authority = medium.read_mirror_ca(mirror_ca)
        product = medium.read_product(file)
        with ProgressPrinter() as progress:
            base = medium.verify_iso(file, product, sha256, progress)
        medium.check_mirror(product, mirror, mirror_ca)
        deploys = until == "verify" and CASES[case].deployable
        cvmfs_settings = {name: value for name, value in cvmfs.items() if value}
        options = RunOptions(CASES[case], deploys, mirror, authority, time_server, cvmfs_settings)
        check_host_requirements(product, file, deploys=deploys)
        with contained(), run_folder(product) as folder:
            passed = install_and_check(product, base, folder, options)
    except (B2ctError, MediaError, KeyboardInterrupt) as error:
        exit_with_error(error)
    sys.exit(0 if passed else _EXIT_FAILED)


def check_host_requirements(product: Product, iso: Path, *, deploys: bool = True) -> None:
    """Raise B2ctError if this host lacks the ansible-core, memory or disk space for a run."""
    ansible_limit = product.release.ansible_before
    if (
        deploys
        and ansible_limit
        and _major_minor(version("ansible-core")) >= _major_minor(ansible_limit)
    ):
        major, minor = _major_minor(ansible_limit)
        raise B2ctError(
            f"ansible-core {version('ansible-core')} cannot manage the packages of {product.title}",
            f"{sys.executable} -m pip install 'ansible-core~={major}.{minor - 1}.0'; for other "
            "releases remove .venv afterwards",
        )
    free_mib = free_memory_mib()
    if free_mib < FREE_MIB:
        raise B2ctError(
            f"two servers need {FREE_MIB} MiB of memory, and {free_mib} MiB are free",
            "end other programs",
        )
    RUNS.mkdir(parents=True, exist_ok=True)
    fs_stats = os.statvfs(RUNS)
    free_space = fs_stats.f_bavail * fs_stats.f_frsize
    needed = REQUIRED_DISK_BYTES + iso.stat().st_size
    if free_space < needed:
        raise B2ctError(
            f"two servers need {human_size(needed)} below {RUNS}, and"
            f" {human_size(free_space)} are free",
            "free some space, or make that folder a link to a disk with room",
        )


@contextmanager
def run_folder(product: Product) -> Iterator[Path]:
    """Create a folder for a run; on exit, delete its disk images and keep its logs."""
    folder = Path(tempfile.mkdtemp(prefix=f"{product.release.id}-", dir=RUNS))
    try:
        yield folder
    finally:
        for file in folder.iterdir():
            if file.suffix in {".disk", ".img", ".iso", ".fd"}:
                file.unlink()


def install_and_check(
    product: Product, base: VerifiedBase, folder: Path, options: RunOptions
) -> bool:
    """Install the servers and check them; return whether all checks passed."""
    case = options.case
    click.echo(f"{product.title} on {' and '.join(case.firmware)}; logs: {folder}")
    ports = dict(zip(case.firmware, free_ports(len(case.firmware)), strict=True))
    site_file = write_site(
        folder / "site",
        product.release.id,
        ports,
        time_server=options.time_server,
        mirror=options.mirror,
        authority=options.authority,
        disks=case.disks,
        cvmfs=options.cvmfs,
    )
    site = load_site(site_file)
    vault = VaultOptions(password_files=(str(password_file(site_file.parent)),))
    secrets = load_secrets(site_file, site, vault)
    kernel = medium.extract_boot_file(base.path, folder / "kernel.img")
    # Every VM started by tests/boot/qemu.py reads this variable.
    os.environ["B2CT_TEST_ACCEL"] = choose_accelerator(kernel, click.echo)
    servers = [
        ServerVm(site.resolved[name], folder, port, case.firmware[name])
        for name, port in ports.items()
    ]
    for server in servers:
        server.make_disk()
    try:
        installed = case.install(InstallContext(site, secrets, base, folder), servers)
        rhel_mirror = options.mirror if product.is_rhel else ""
        return boot_and_check(installed, site_file, rhel_mirror, options)
    except VmError as error:
        click.echo(f"error: {error}\n  consoles and Anaconda's logs: {folder}", err=True)
        return False


def boot_and_check(
    servers: list[ServerVm], site_file: Path, rhel_mirror: str, options: RunOptions
) -> bool:
    """Boot the installed servers, log in, deploy and verify; return whether all passed.

    Only the NIC of a bond that carries SSH keeps its link, as each NIC has a separate QEMU network.
    ``rhel_mirror`` is set for RHEL, which has no repositories without a subscription.
    """
    with ExitStack() as stack:
        vms = [stack.enter_context(QemuVm(server.spec(), server.folder)) for server in servers]
        for server, vm in zip(servers, vms, strict=True):
            for cable in server.idle_cables:
                vm.qmp("set_link", name=cable, up=False)
        for server, vm in zip(servers, vms, strict=True):
            status = StatusLine()
            ssh = Ssh(site_file.parent / "id", server.port, server.user)
            ssh.wait(vm, _SSH_LIMIT_S)
            status.end(f"{server.node.name} lets {server.user} in over ssh")
            if options.case.deployable:
                check_installed(ssh, server.node)
                status.end(f"{server.node.name} matches site.yml")
            if rhel_mirror:
                add_repositories(ssh, server.node.release.major, rhel_mirror)
        names = [server.node.name for server in servers]
        return not options.deploys or deploy_and_verify(site_file, names)


def deploy_and_verify(site_file: Path, nodes: Sequence[str] = NODES) -> bool:
    """Deploy the base stage to the running servers and verify it; return whether both passed."""
    stages = ("--stage", "precheck", "--stage", "base")
    deployed = run_b2ct(site_file, "deploy", *stages, *nodes)
    return deployed and run_b2ct(site_file, "verify", *nodes, "--only", "base")


def add_repositories(ssh: Ssh, major: int, mirror: str) -> None:
    """Configure the install mirror's repositories on a RHEL server that has no subscription."""
    lines = []
    for name, tree in FACTS[major].trees:
        lines += [f"[el-test-{name}]", f"name={name}", f"baseurl={mirror}/{tree}", "gpgcheck=1"]
        lines += ["gpgkey=file:///etc/pki/rpm-gpg/RPM-GPG-KEY-redhat-release"]
    ssh.run("sudo tee /etc/yum.repos.d/el-test.repo", stdin="\n".join([*lines, ""]))


def run_b2ct(site_file: Path, command: str, *arguments: str) -> bool:
    """Run a b2ct command on the site; return whether it succeeded."""
    argv = [command, str(site_file.parent), *arguments]
    click.echo(f"$ b2ct {shlex.join(argv)}")
    password = str(password_file(site_file.parent))
    # b2ct and Ansible each read their own vault password variable. Logs go below XDG_STATE_HOME.
    environment = {
        "B2CT_VAULT_PASSWORD_FILE": password,
        "ANSIBLE_VAULT_PASSWORD_FILE": password,
        "XDG_STATE_HOME": str(site_file.parent.parent),
    }
    program = str(Path(sys.executable).with_name("b2ct"))
    result = subprocess.run([program, *argv], env=os.environ | environment, check=False)
    return result.returncode == 0


def _major_minor(text: str) -> tuple[int, ...]:
    """Return the major and minor numbers of a version string."""
    return tuple(int(number) for number in text.split(".")[:2])


if __name__ == "__main__":
    command()

"""``make el-test ISO=FILE``: from a vendor's boot ISO to checked servers, in QEMU.

It installs servers of the example site from the ISO in one of the ways of ``cases.py``, deploys the
stage ``base`` to them and runs ``b2ct verify --only base``. See README.md.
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
from b2ct.errors import B2ctError
from b2ct.lab.accel import choose_accelerator
from b2ct.lab.make import free_memory_mib, free_ports
from b2ct.load import VaultOptions, load_secrets, load_site
from b2ct.render.el.facts import FACTS
from b2ct.system.process import contained
from b2ct.text.console import ProgressPrinter, human_size
from b2ct.vendor.resolve import VerifiedBase
from iso_builder.errors import MediaError
from tests.boot.qemu import QemuVm, VmError
from tests.boot.ssh import Ssh
from tests.el import medium
from tests.el.cases import CASES, Case, Run
from tests.el.installed import check_installed
from tests.el.medium import Product
from tests.el.site import MEMORY_MIB, NODES, password_file, write_site
from tests.el.vms import Server, Status

RUNS = Path(__file__).parents[2] / "build/el-test"
#: What the installed disks take, besides the key.
ROOM = 20 << 30
#: For the installed machines, which run together; the installer's run one after the other.
FREE_MIB = len(NODES) * (MEMORY_MIB + 256)
_SSH_LIMIT_S = 1800
_EXIT_FAILED = 1


@dataclass(frozen=True)
class Options:
    """What a run does. ``authority`` is PEM text; unless it ``deploys``, it ends at the login."""

    case: Case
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
        authority = medium.read_authority(mirror_ca)
        product = medium.read_product(file)
        with ProgressPrinter() as progress:
            base = medium.verify_iso(file, product, sha256, progress)
        medium.demand_packages(product, mirror, mirror_ca)
        deploys = until == "verify" and CASES[case].deployable
        cvmfs_settings = {name: value for name, value in cvmfs.items() if value}
        options = Options(CASES[case], deploys, mirror, authority, time_server, cvmfs_settings)
        demand_host(product, file, deploys=deploys)
        with contained(), run_folder(product) as folder:
            good = run(product, base, folder, options)
    except (B2ctError, MediaError, KeyboardInterrupt) as error:
        exit_with_error(error)
    sys.exit(0 if good else _EXIT_FAILED)


def demand_host(product: Product, iso: Path, *, deploys: bool = True) -> None:
    """Refuse to begin what this machine cannot end."""
    before = product.release.ansible_before
    if deploys and before and _numbers(version("ansible-core")) >= _numbers(before):
        major, minor = _numbers(before)
        raise B2ctError(
            f"ansible-core {version('ansible-core')} cannot manage the packages of {product.title}",
            f"{sys.executable} -m pip install 'ansible-core~={major}.{minor - 1}.0'; for other "
            "releases remove .venv afterwards",
        )
    free = free_memory_mib()
    if free < FREE_MIB:
        raise B2ctError(
            f"two servers need {FREE_MIB} MiB of memory, and {free} MiB are free",
            "end other programs",
        )
    RUNS.mkdir(parents=True, exist_ok=True)
    status = os.statvfs(RUNS)
    room = status.f_bavail * status.f_frsize
    needed = ROOM + iso.stat().st_size
    if room < needed:
        raise B2ctError(
            f"two servers need {human_size(needed)} below {RUNS}, and {human_size(room)} are free",
            "free some space, or make that folder a link to a disk with room",
        )


@contextmanager
def run_folder(product: Product) -> Iterator[Path]:
    """Make a folder for a run; what is large in it goes when the run ends, logs stay."""
    folder = Path(tempfile.mkdtemp(prefix=f"{product.release.id}-", dir=RUNS))
    try:
        yield folder
    finally:
        for file in folder.iterdir():
            if file.suffix in {".disk", ".img", ".iso", ".fd"}:
                file.unlink()


def run(product: Product, base: VerifiedBase, folder: Path, options: Options) -> bool:
    """Install the servers and check them; return whether all is well."""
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
    kernel = medium.write_kernel(base.path, folder / "kernel.img")
    # Every Machine of tests/boot/qemu.py heeds it.
    os.environ["B2CT_TEST_ACCEL"] = choose_accelerator(kernel, click.echo)
    servers = [
        Server(site.resolved[name], folder, port, case.firmware[name])
        for name, port in ports.items()
    ]
    for server in servers:
        server.make_disk()
    try:
        installed = case.install(Run(site, secrets, base, folder), servers)
        rhel_mirror = options.mirror if product.is_rhel else ""
        return check(installed, site_file, rhel_mirror, options)
    except VmError as error:
        click.echo(f"error: {error}\n  consoles and Anaconda's logs: {folder}", err=True)
        return False


def check(servers: list[Server], site_file: Path, rhel_mirror: str, options: Options) -> bool:
    """Start the installed servers, log in, then deploy and verify; return whether all is well."""
    with ExitStack() as stack:
        machines = [stack.enter_context(QemuVm(one.spec(), one.folder)) for one in servers]
        for server, machine in zip(servers, machines, strict=True):
            for cable in server.idle_cables:
                machine.qmp("set_link", name=cable, up=False)
        for server, machine in zip(servers, machines, strict=True):
            status = Status()
            ssh = Ssh(site_file.parent / "id", server.port, server.user)
            ssh.wait(machine, _SSH_LIMIT_S)
            status.end(f"{server.node.name} lets {server.user} in over ssh")
            if options.case.deployable:
                check_installed(ssh, server.node)
                status.end(f"{server.node.name} matches site.yml")
            if rhel_mirror:
                add_repositories(ssh, server.node.release.major, rhel_mirror)
        names = [server.node.name for server in servers]
        return not options.deploys or deploy_and_verify(site_file, names)


def deploy_and_verify(site_file: Path, nodes: Sequence[str] = NODES) -> bool:
    """Deploy the base of the running servers, then verify it; return whether all is well."""
    stages = ("--stage", "precheck", "--stage", "base")
    deployed = b2ct(site_file, "deploy", *stages, "--limit", ",".join(nodes))
    return deployed and b2ct(site_file, "verify", *nodes, "--only", "base")


def add_repositories(ssh: Ssh, major: int, mirror: str) -> None:
    """Give a machine of Red Hat's without a subscription the repositories that it came from."""
    lines = []
    for name, tree in FACTS[major].trees:
        lines += [f"[el-test-{name}]", f"name={name}", f"baseurl={mirror}/{tree}", "gpgcheck=1"]
        lines += ["gpgkey=file:///etc/pki/rpm-gpg/RPM-GPG-KEY-redhat-release"]
    ssh.run("sudo tee /etc/yum.repos.d/el-test.repo", stdin="\n".join([*lines, ""]))


def b2ct(site_file: Path, command: str, *arguments: str) -> bool:
    """Run a command of b2ct on the site; return whether it went well."""
    words = [command, str(site_file.parent), *arguments]
    click.echo(f"$ b2ct {shlex.join(words)}")
    password = str(password_file(site_file.parent))
    # b2ct reads the first, Ansible the second; logs go below the third.
    environment = {
        "B2CT_VAULT_PASSWORD_FILE": password,
        "ANSIBLE_VAULT_PASSWORD_FILE": password,
        "XDG_STATE_HOME": str(site_file.parent.parent),
    }
    program = str(Path(sys.executable).with_name("b2ct"))
    done = subprocess.run([program, *words], env=os.environ | environment, check=False)
    return done.returncode == 0


def _numbers(text: str) -> tuple[int, ...]:
    """Return major and minor number of a version."""
    return tuple(int(number) for number in text.split(".")[:2])


if __name__ == "__main__":
    command()

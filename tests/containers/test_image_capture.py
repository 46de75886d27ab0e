"""Capture a system image from a running EL-like node on which many secrets are planted.

The node's RPM database lists the packages of a tiny distribution, which its repository offers: a
shell for package scripts, a kernel in two versions, and a third-party package of the site.
"""

from __future__ import annotations

import gzip
import json
import os
import re
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from b2ct.image.capture import BOOT_LOADERS
from tests.containers import el, images
from tests.containers.places import ROOT
from tests.containers.session import Session
from tests.support.waiting import until

pytestmark = pytest.mark.slow
SECRET = "planted-secret-4711"
#: Files that hold secrets or site data, or that identify the node.
PLANTED_FILES = (
    "/etc/NetworkManager/system-connections/service.nmconnection",
    "/etc/b2ct/installed.json",
    "/etc/chrony.conf",  # belongs to a package, but the site has changed it
    "/etc/corosync/authkey",
    "/etc/drbd.d/images.res",
    "/etc/fstab",
    "/etc/iscsi/initiatorname.iscsi",
    "/etc/my.cnf.d/galera.cnf",
    "/etc/nvme/hostnqn",
    "/etc/pki/tls/private/site.key",
    "/etc/shadow-",
    "/etc/ssh/ssh_host_dsa_key",
    "/home/ada/.aws/credentials",
    "/opt/site/password",
    "/root/.bash_history",
    "/root/.ssh/authorized_keys",
    "/usr/lib/site/token",
    "/var/lib/one/.one/one_auth",
    "/var/log/messages",
)
_CHANGED_BY_LOGIN = re.compile(r"systemd|/var/log|/var/(lib|tmp)$")
#: The spec section of a minimal subpackage. PACKAGES gives each one's extra headers and files.
SUBPACKAGE_TEMPLATE = """\
%package -n {name}
Summary: tests
AutoReqProv: no
{more}
%description -n {name}
tests
%files -n {name}
%defattr(-,root,root)
{files}
"""
PACKAGES = {
    "bash": (
        "",
        "/bin/sh\n/lib64/ld-linux-x86-64.so.2\n/lib/x86_64-linux-gnu/libc.so.6\n%dir /boot\n"
        # On Enterprise Linux, these folders also belong to a package.
        "%dir /dev\n%dir %attr(0555,root,root) /proc",
    ),
    "chrony": ("", "%config(noreplace) /etc/chrony.conf"),
    "kernel-core": ("Provides: installonlypkg(kernel)", "/lib/modules/5.14.0-%{number}"),
    "nvme-cli": ("Requires(post): bash", "%dir /etc/nvme\n%caps(cap_net_raw=p) /usr/sbin/nvme"),
    "site-key": ("Vendor: Example Site", "/etc/site.key"),
    **dict.fromkeys(BOOT_LOADERS, ("", "")),
}
SPEC = (
    f"""\
%global debug_package %{{nil}}
%global __os_install_post %{{nil}}
%global _build_id_links none
Name: almalinux-release
Version: 9.5
Release: %{{number}}.el9
Summary: tests
License: various
Vendor: AlmaLinux
AutoReqProv: no
Provides: system-release, system-release(releasever) = 9
%description
tests
%install
cd %{{buildroot}}
mkdir -p bin boot dev proc etc/nvme lib64 lib/x86_64-linux-gnu usr/lib usr/sbin
mkdir -p lib/modules/5.14.0-%{{number}}
cp /bin/dash bin/sh
cp /lib64/ld-linux-x86-64.so.2 lib64/
cp /lib/x86_64-linux-gnu/libc.so.6 lib/x86_64-linux-gnu/
echo 'pool pool.example.org' >etc/chrony.conf
echo 'kernel %{{number}}' >lib/modules/5.14.0-%{{number}}/vmlinuz
echo 'ID=almalinux' >usr/lib/os-release
echo nvme >usr/sbin/nvme
echo '{SECRET}' >etc/site.key
%files
%defattr(-,root,root)
/usr/lib/os-release
"""
    + "".join(
        SUBPACKAGE_TEMPLATE.format(name=name, more=headers, files=files)
        for name, (headers, files) in PACKAGES.items()
    )
    + """\
%post -n nvme-cli
echo 'the same for all' >/etc/nvme/hostnqn
echo 'by a script' >/etc/nvme/made
"""
)
SET_UP_SCRIPT = f"""
set -eu
until [ -S /run/systemd/private ]; do sleep 0.1; done
rm -rf /var/lib/rpm/*
rpm --initdb
rpm --import /etc/pki/rpm-gpg/RPM-GPG-KEY-baseos
rpm --install --justdb --nodeps --noscripts /srv/el-repository/*.rpm
# A server boots by BIOS or by UEFI, and has the boot loader for that only.
rpm --erase --justdb --nodeps grub2-efi-x64 shim-x64
for place in {" ".join(PLANTED_FILES)}; do
    mkdir -p "${{place%/*}}"
    echo '{SECRET}' >"$place"
done
install -d -m 0700 /root/.ssh
cat >/root/.ssh/authorized_keys
echo '# {SECRET}' >>/root/.ssh/authorized_keys
"""


@dataclass(frozen=True)
class Node:
    """A running node, and the folder of the site that it belongs to."""

    session: Session
    site: Path

    def b2ct(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run b2ct in the session, from where the node is reachable."""
        extra = {"B2CT_BASE_DIR": str(self.site / "store"), "ANSIBLE_HOST_KEY_CHECKING": "False"}
        return self.session.run(["b2ct", *arguments], extra=extra, capture_output=True)

    def podman(self, *arguments: str, **options: object) -> str:
        """Run podman, which must succeed."""
        result = self.session.run(["podman", *arguments], capture_output=True, **options)
        assert result.returncode == 0, result.stderr
        return str(result.stdout)

    def changes(self) -> set[str]:
        """Return the paths that differ from the container's image, except those a login changes."""
        lines = self.podman("diff", "node1").splitlines()
        return {line for line in lines if not _CHANGED_BY_LOGIN.search(line)}


def make_repository(folder: Path) -> Path:
    """Build the packages, the kernel in two versions, into a signed repository."""
    repository = folder / "repository"
    repository.mkdir()
    (folder / "tests.spec").write_text(SPEC)
    for release in ("9", "10"):
        subprocess.run(
            ["rpmbuild", "-bb", "--quiet", f"--define=number {release}",
             f"--define=_topdir {folder}/build", f"--define=_rpmdir {folder}/rpms-{release}",
             f"--define=_dbpath {folder}/db", str(folder / "tests.spec")],
            check=True,
        )  # fmt: skip
    older_kernel = next((folder / "rpms-9").rglob("kernel-core*.rpm"))
    for path in (older_kernel, *(folder / "rpms-10").rglob("*.rpm")):
        shutil.copy(path, repository)
    el._sign(sorted(repository.iterdir()), folder)
    subprocess.run(["createrepo_c", "--quiet", str(repository)], check=True)
    el._gpg("--armor", "--detach-sign", str(repository / "repodata/repomd.xml"))
    return repository


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """Yield a running EL-like container with the tiny distribution and the planted secrets."""
    images.ensure(["el9"])
    folder = tmp_path_factory.mktemp("capture")
    repository = make_repository(folder)
    session = Session(f"capture-{os.getpid()}")
    session.start()
    try:
        text = (ROOT / "extensions/molecule/base/inventory/site.yml").read_text()
        (folder / "site.yml").write_text(text)
        (folder / "host_vars").mkdir()
        (folder / "host_vars/node1.yml").write_text("ansible_host: 127.0.0.1\n")
        running_node = Node(session, folder)
        running_node.podman(
            "run", "--detach", "--name=node1", "--systemd=always", "--pull=never", "--network=host",
            "--cap-add=SYS_ADMIN", f"--volume={repository}:/srv/el-repository:ro",
            f"--label={session.label}", images.reference(images.ALL["el9"]), "/sbin/init",
        )  # fmt: skip
        public_key = subprocess.run(
            ["ssh-keygen", "-y", "-f", str(session.folder / "id_ed25519")],
            check=True, capture_output=True, text=True,
        ).stdout  # fmt: skip
        running_node.podman(
            "exec", "--interactive", "node1", "sh", "-c", SET_UP_SCRIPT, input=public_key
        )
        check_sshd = ["podman", "exec", "node1", "systemctl", "is-active", "--quiet", "sshd"]
        until("sshd runs", lambda: session.run(check_sshd).returncode == 0)
        yield running_node
    finally:
        session.stop()


def archive_members(archive: Path) -> dict[str, tarfile.TarInfo]:
    with tarfile.open(archive) as system:
        return {member.name.removeprefix("./"): member for member in system}


def test_captured_image_has_packages_but_no_secrets(node: Node) -> None:
    """The image has the distribution's packages, with the newer kernel and their original files.

    It has no planted file and not the third-party package site-key. The capture must leave the node
    unchanged.
    """
    changes_before = node.changes()
    result = node.b2ct("image", "capture", str(node.site), "node1", "--user=root", "--json")
    assert result.returncode == 0, result.stderr
    assert "third-party packages are not in the image: site-key\n" in result.stderr
    (image,) = json.loads(result.stdout)
    assert image["packages"]["kernel-core"] == "9.5-10.el9"
    assert set(image["packages"]) == {"almalinux-release", *PACKAGES} - {"site-key"}
    archive = Path(image["folder"]) / "system.tar.gz"
    with gzip.open(archive) as unpacked:
        assert SECRET.encode() not in unpacked.read()
    members = archive_members(archive)
    assert {"bin/sh", "etc/nvme/made", "boot/vmlinuz-5.14.0-10"} <= set(members)
    assert not ({path[1:] for path in PLANTED_FILES} - {"etc/chrony.conf"}) & set(members)
    assert "SCHILY.xattr.security.capability" in members["usr/sbin/nvme"].pax_headers
    assert list(members)[-1] == ".b2ct-image"
    with tarfile.open(archive) as system:
        chrony_conf = system.extractfile("./etc/chrony.conf")
        assert chrony_conf and chrony_conf.read() == b"pool pool.example.org\n"
    wait_for_temp_cleanup(node)
    assert node.changes() == changes_before


def wait_for_temp_cleanup(node: Node) -> None:
    """Wait until systemd removes the capture service's private folder in /var/tmp."""
    until("it is removed", lambda: "run-" not in node.podman("exec", "node1", "ls", "/var/tmp"))


def test_capture_fails_if_mirror_lacks_installed_package_version(node: Node) -> None:
    """Downgrade chrony in the node's RPM database to a release that the repository lacks."""
    (older_rpm,) = (node.site / "rpms-9").rglob("chrony*.rpm")
    node.podman("cp", str(older_rpm), "node1:/root/older.rpm")
    command = "rpm --upgrade --oldpackage --justdb --nodeps /root/older.rpm"
    node.podman("exec", "node1", *command.split())
    images_before = list((node.site / "store/images").iterdir())
    result = node.b2ct("image", "capture", str(node.site), "node1", "--user=root")
    assert result.returncode == 2
    assert "Unable to find a match: chrony-0:9.5-9.el9.x86_64" in result.stderr
    assert "update the node" in result.stderr
    assert list((node.site / "store/images").iterdir()) == images_before
    wait_for_temp_cleanup(node)

"""A lab of Debian 13 for the real packages of OpenNebula; see tests/opennebula/README.md."""

from __future__ import annotations

import functools
import hashlib
import re
import ssl
import subprocess
import tempfile
import threading
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import ThreadingHTTPServer
from pathlib import Path

import yaml

from b2ct.image.archive import read_archive
from b2ct.image.bootstrap import bootstrap, build_directory, mmdebstrap
from b2ct.image.service_packages import service_packages
from b2ct.lab import image, make
from b2ct.lab.accel import choose_accelerator
from b2ct.lab.lab import Lab
from b2ct.lab.plan import plan_lab
from b2ct.lab.running import HOST
from b2ct.lab.settings import read_settings
from b2ct.load import read_site
from b2ct.model import RELEASES, HaEngine, ReleaseId, Role, Site
from iso_builder.progress import silent
from tests.containers.vendor import QuietFileHandler
from tests.lab.marker import MARKER, fill_disks, fill_free_blocks
from tests.lab.runs import told
from tests.opennebula import which

RELEASE = RELEASES[ReleaseId.DEBIAN_13]
#: What the lab's own image has for other sites. MariaDB's server would make a database, which the
#: pair's volume must not hide.
_UNUSED = re.compile(
    r"corosync|crmsh|dlm-.*|fence-agents|gfs2-.*|lvm2-lockd|multipath-.*|open-iscsi|pacemaker|sbd"
    r"|sg3-utils|tgt|ipvsadm|keepalived|libvirt-.*|qemu-system-.*|nginx-light|mariadb-server"
)
#: The same for a site with hypervisors.
_UNUSED_BY_CLOUD = re.compile(r"tgt|ipvsadm|keepalived|nginx-light|mariadb-server")
_OF_FRONT_END = ("opennebula", "opennebula-fireedge", "opennebula-flow", "opennebula-gate")
_OF_PACEMAKER = {"corosync", "pacemaker", "pacemaker-cli-utils"}
_OF_MARIADB = ("mariadb-server-core", "galera-4", "gawk", "libdbi-perl", "lsof")


def _dependencies(site: Site, *packages: str) -> set[str]:
    """Return the packages of Debian that packages of OpenNebula depend on."""
    folder = which.folder()
    index = (
        f"{folder.as_uri() if folder else which.answer('address')}/{site.opennebula.version}"
        f"/Debian/{RELEASE.major}/dists/stable/opennebula/binary-amd64/Packages"
    )
    with urllib.request.urlopen(index, timeout=60) as answer:
        text = answer.read().decode()
    depends = dict(re.findall(r"^Package: (\S+)\n(?:.+\n)*?Depends: (.+)", text, re.M))
    names = list(packages)
    for name in names:
        names += set(re.findall(r"(?:^|, )([\w.+-]+)", depends.get(name, ""))) - set(names)
    return {name for name in names if not name.startswith("opennebula")}


def site_image(site: Site) -> image.GuestImage:
    """Return a disk with Debian's packages for the site, because apt is slow in emulation.

    It has nothing of OpenNebula: each node must make its own keys, as a server does.
    """
    wanted = {*image.packages(), *_OF_MARIADB, *_dependencies(site, *_OF_FRONT_END)}
    wanted.update(*service_packages(site, RELEASE).values())
    unused = _UNUSED
    if site.with_role(Role.HYPERVISOR):
        wanted |= {*_dependencies(site, "opennebula-node-kvm"), "thin-provisioning-tools"}
        unused = _UNUSED_BY_CLOUD
    packages = {name for name in wanted if not unused.fullmatch(name)}
    if site.ha and site.ha.engine is HaEngine.PACEMAKER:
        packages |= _OF_PACEMAKER
    return _image_with(sorted(packages))


def pair_image() -> image.GuestImage:
    """Return a disk for an HA pair of either engine, without OpenNebula."""
    packages = {name for name in image.packages() if not _UNUSED.fullmatch(name)}
    return _image_with(sorted(packages | _OF_PACEMAKER))


def _image_with(packages: list[str]) -> image.GuestImage:
    digest = hashlib.sha256(f"{image.recipe_hash()} {packages} {MARKER}".encode()).hexdigest()
    folder = image.cache_folder() / f"image-{RELEASE.suite}-{digest[:16]}"
    if not folder.is_dir():
        folder.parent.mkdir(parents=True, exist_ok=True)
        with (
            tempfile.TemporaryDirectory(dir=folder.parent) as temporary,
            build_directory(image.GUEST_FILES) as place,
        ):
            result = Path(temporary, "image")
            result.mkdir()
            hooks = (
                f'--essential-hook=sh "{place}/hooks/early.sh" "$1"',
                '--customize-hook=mkdir -p "$1/etc/iscsi"',
                f'--customize-hook=sh "{place}/hooks/setup.sh" "$1"',
            )
            argv = mmdebstrap(str(RELEASE.suite), "apt", packages, *hooks)
            packing = image.pack_argv(result)
            archive = read_archive(RELEASE)
            bootstrap("the lab", argv, packing, archive, build_dir=place, progress=silent)
            fill_free_blocks(image.GuestImage(result).root)
            result.rename(folder)
    return image.GuestImage(folder)


def new_lab(site: Path, folder: Path, disk: image.GuestImage | None = None) -> Lab:
    """Return a lab whose machines are as after their installation, and still off."""
    loaded = read_site(site)
    planned = plan_lab(loaded.site, read_settings(loaded.path), [RELEASE.id, image.RELEASE.id])
    make.require_memory(planned)
    disk = disk or site_image(loaded.site)
    accel = choose_accelerator(disk.kernel, told)
    lab = Lab(
        folder,
        make.create_lab(
            loaded.site, loaded.path, planned, image=disk, folder=folder, accel=accel, saved={}
        ),
    )
    fill_disks(lab)
    return lab


def allow_slow_starts(site: Path) -> None:
    """On one emulated processor, OneFlow and FireEdge need over three minutes to start."""
    (site / "group_vars").mkdir(exist_ok=True)
    (site / "group_vars/control.yml").write_text("opennebula_frontend_start_timeout: 900\n")


def add_repositories(inventory: Path, backups: Path, packages: str, authorities: list[str]) -> None:
    """Write them into the lab's own site file, because a lab takes no `backup` from its site."""
    file = inventory / "site.yml"
    site = yaml.safe_load(file.read_text())
    # The host may reach Debian's mirror through a proxy with an authority of its own.
    of_host = sorted(Path("/usr/local/share/ca-certificates").rglob("*.crt"))
    site["site"]["trust"] = [*authorities, *map(Path.read_text, of_host)]
    site["backup"] = {"repository": str(backups)}
    key = f"{packages}/repo2.key" if authorities else which.answer("key")
    site["opennebula"] |= {
        "repository": packages,
        "gpg_key": key,
        "gpg_fingerprint": which.fingerprint(),
    }
    file.write_text(yaml.safe_dump(site, sort_keys=False))


@contextmanager
def repository(folder: Path) -> Iterator[tuple[str, list[str]]]:
    """Give the address of the packages for the guests, and the authorities that they need for it.

    :param folder: gets the key of the server.
    """
    packages = which.folder()
    if packages is None:
        yield which.answer("address"), []
        return
    with served(packages, folder) as answer:
        yield answer


@contextmanager
def served(packages: Path, folder: Path) -> Iterator[tuple[str, list[str]]]:
    """Serve a folder of packages to the guests; see :func:`repository`."""
    key = folder / "server.key"
    certificate = folder / "server.pem"
    argv = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=packages"]
    argv += ["-addext", f"subjectAltName=IP:{HOST}", "-keyout", str(key), "-out", str(certificate)]
    # A lab that is kept must find the same server again.
    if not certificate.exists():
        subprocess.run(argv, check=True, capture_output=True)
    port = folder / "server.port"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    handler = functools.partial(QuietFileHandler, directory=str(packages))
    with ThreadingHTTPServer(
        ("127.0.0.1", int(port.read_text()) if port.exists() else 0), handler
    ) as server:
        port.write_text(str(server.server_port))
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"https://{HOST}:{server.server_port}", [certificate.read_text()]
        finally:
            server.shutdown()

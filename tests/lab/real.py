"""A Debian 13 lab for the real OpenNebula packages; see tests/opennebula/README.md."""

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
from tests.lab.runs import log_progress
from tests.opennebula import which

RELEASE = RELEASES[ReleaseId.DEBIAN_13]
#: Packages of the lab's standard image that only other sites need. mariadb-server is left out
#: because it would create a database, which the pair's volume must not hide.
_UNUSED_PACKAGES = re.compile(
    r"corosync|crmsh|dlm-.*|fence-agents|gfs2-.*|lvm2-lockd|multipath-.*|open-iscsi|pacemaker|sbd"
    r"|sg3-utils|tgt|ipvsadm|keepalived|libvirt-.*|qemu-system-.*|nginx-light|mariadb-server"
)
#: The unused packages for a site with hypervisors.
_UNUSED_BY_CLOUD = re.compile(r"tgt|ipvsadm|keepalived|nginx-light|mariadb-server")
_FRONT_END_PACKAGES = ("opennebula", "opennebula-fireedge", "opennebula-flow", "opennebula-gate")
_PACEMAKER_PACKAGES = {"corosync", "pacemaker", "pacemaker-cli-utils"}
_MARIADB_PACKAGES = ("mariadb-server-core", "galera-4", "gawk", "libdbi-perl", "lsof")


def _debian_dependencies(site: Site, *packages: str) -> set[str]:
    """Return the Debian packages that these OpenNebula packages need, also through each other."""
    folder = which.folder()
    index_url = (
        f"{folder.as_uri() if folder else which.repository_setting('address')}"
        f"/{site.opennebula.version}"
        f"/Debian/{RELEASE.major}/dists/stable/opennebula/binary-amd64/Packages"
    )
    with urllib.request.urlopen(index_url, timeout=60) as response:
        text = response.read().decode()
    depends = dict(re.findall(r"^Package: (\S+)\n(?:.+\n)*?Depends: (.+)", text, re.M))
    names = list(packages)
    for name in names:
        names += set(re.findall(r"(?:^|, )([\w.+-]+)", depends.get(name, ""))) - set(names)
    return {name for name in names if not name.startswith("opennebula")}


def site_image(site: Site) -> image.GuestImage:
    """Return a disk image with the site's Debian packages, as apt is slow under emulation.

    It contains no OpenNebula package: each node must generate its own keys, like a real server.
    """
    candidates = {
        *image.packages(),
        *_MARIADB_PACKAGES,
        *_debian_dependencies(site, *_FRONT_END_PACKAGES),
    }
    candidates.update(*service_packages(site, RELEASE).values())
    unused = _UNUSED_PACKAGES
    if site.with_role(Role.HYPERVISOR):
        candidates |= {
            *_debian_dependencies(site, "opennebula-node-kvm"),
            "thin-provisioning-tools",
        }
        unused = _UNUSED_BY_CLOUD
    packages = {name for name in candidates if not unused.fullmatch(name)}
    if site.ha and site.ha.engine is HaEngine.PACEMAKER:
        packages |= _PACEMAKER_PACKAGES
    return _image_with(sorted(packages))


def pair_image() -> image.GuestImage:
    """Return a disk for an HA pair of either engine, without OpenNebula."""
    packages = {name for name in image.packages() if not _UNUSED_PACKAGES.fullmatch(name)}
    return _image_with(sorted(packages | _PACEMAKER_PACKAGES))


def _image_with(packages: list[str]) -> image.GuestImage:
    """Return the cached Debian image with these packages; build it if it is missing."""
    digest = hashlib.sha256(f"{image.recipe_hash()} {packages} {MARKER}".encode()).hexdigest()
    folder = image.cache_folder() / f"image-{RELEASE.suite}-{digest[:16]}"
    if not folder.is_dir():
        folder.parent.mkdir(parents=True, exist_ok=True)
        with (
            tempfile.TemporaryDirectory(dir=folder.parent) as temporary,
            build_directory(image.GUEST_FILES) as recipe_dir,
        ):
            image_dir = Path(temporary, "image")
            image_dir.mkdir()
            hooks = (
                f'--essential-hook=sh "{recipe_dir}/hooks/early.sh" "$1"',
                '--customize-hook=mkdir -p "$1/etc/iscsi"',
                f'--customize-hook=sh "{recipe_dir}/hooks/setup.sh" "$1"',
            )
            argv = mmdebstrap(str(RELEASE.suite), "apt", packages, *hooks)
            pack_argv = image.pack_argv(image_dir)
            archive = read_archive(RELEASE)
            bootstrap("the lab", argv, pack_argv, archive, build_dir=recipe_dir, progress=silent)
            fill_free_blocks(image.GuestImage(image_dir).root)
            image_dir.rename(folder)
    return image.GuestImage(folder)


def new_lab(site: Path, folder: Path, disk: image.GuestImage | None = None) -> Lab:
    """Create a lab whose nodes are freshly installed and still powered off."""
    loaded = read_site(site)
    lab_plan = plan_lab(loaded.site, read_settings(loaded.path), [RELEASE.id, image.RELEASE.id])
    make.require_memory(lab_plan)
    disk = disk or site_image(loaded.site)
    accel = choose_accelerator(disk.kernel, log_progress)
    lab = Lab(
        folder,
        make.create_lab(
            loaded.site, loaded.path, lab_plan, image=disk, folder=folder, accel=accel, saved={}
        ),
    )
    fill_disks(lab)
    return lab


def allow_slow_starts(site: Path) -> None:
    """Raise the start timeout: OneFlow and FireEdge need over 3 minutes on an emulated CPU."""
    (site / "group_vars").mkdir(exist_ok=True)
    (site / "group_vars/control.yml").write_text("opennebula_frontend_start_timeout: 900\n")


def add_repositories(
    inventory: Path, backups: Path, packages_url: str, authorities: list[str]
) -> None:
    """Add package and backup repositories to the lab's site.yml, which inherits no `backup`."""
    file = inventory / "site.yml"
    site = yaml.safe_load(file.read_text())
    # The host may reach Debian's mirror through a proxy with its own CA.
    host_cas = sorted(Path("/usr/local/share/ca-certificates").rglob("*.crt"))
    site["site"]["trust"] = [*authorities, *map(Path.read_text, host_cas)]
    site["backup"] = {"repository": str(backups)}
    key_url = f"{packages_url}/repo2.key" if authorities else which.repository_setting("key")
    site["opennebula"] |= {
        "repository": packages_url,
        "gpg_key": key_url,
        "gpg_fingerprint": which.fingerprint(),
    }
    file.write_text(yaml.safe_dump(site, sort_keys=False))


@contextmanager
def repository(folder: Path) -> Iterator[tuple[str, list[str]]]:
    """Yield the URL of the OpenNebula packages for the guests, and the CAs needed for it.

    :param folder: where a local package server stores its key.
    """
    packages = which.folder()
    if packages is None:
        yield which.repository_setting("address"), []
        return
    with serve_packages(packages, folder) as url_and_cas:
        yield url_and_cas


@contextmanager
def serve_packages(packages: Path, folder: Path) -> Iterator[tuple[str, list[str]]]:
    """Serve a folder of packages to the guests over HTTPS; yield its URL and CA certificates."""
    key = folder / "server.key"
    certificate = folder / "server.pem"
    argv = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=packages"]
    argv += ["-addext", f"subjectAltName=IP:{HOST}", "-keyout", str(key), "-out", str(certificate)]
    # Reuse the certificate and the port, so that a kept lab finds the same server again.
    if not certificate.exists():
        subprocess.run(argv, check=True, capture_output=True)
    port_file = folder / "server.port"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    handler = functools.partial(QuietFileHandler, directory=str(packages))
    with ThreadingHTTPServer(
        ("127.0.0.1", int(port_file.read_text()) if port_file.exists() else 0), handler
    ) as server:
        port_file.write_text(str(server.server_port))
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"https://{HOST}:{server.server_port}", [certificate.read_text()]
        finally:
            server.shutdown()

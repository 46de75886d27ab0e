"""Build mock dpkg and rpm packages, in repositories signed by a throw-away key.

A scenario serves the folder over HTTPS with ``tests/opennebula/files/https_server.py``.
"""

from __future__ import annotations

import gzip
import hashlib
import shutil
import ssl
import subprocess
import tempfile
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from email.utils import formatdate
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.support.keys import exclusive_gpg_agent


@dataclass(frozen=True)
class File:
    """A file of a package. Those below /etc are configuration."""

    text: str | bytes
    mode: int = 0o644
    group: str = "root"


@dataclass(frozen=True)
class Package:
    """A mock package that is built for both dpkg and rpm.

    The shell code ``pre`` runs before its files are in place, and ``post`` afterwards. On Debian,
    its ``units`` are enabled and started. The suffixes ``_debian`` and ``_el`` add to one family
    only.
    """

    name: str
    files: dict[str, File] = field(default_factory=dict)
    folders: tuple[str, ...] = ()
    requires: tuple[str, ...] = ()
    requires_debian: tuple[str, ...] = ()
    requires_el: tuple[str, ...] = ()
    files_el: dict[str, File] = field(default_factory=dict)
    pre: str = ""
    post: str = ""
    units: tuple[str, ...] = ()


def run(*args: str, cwd: Path | None = None) -> str:
    """Run a command and return its stdout; if it fails, exit with its stderr."""
    result = subprocess.run(args, cwd=cwd, check=False, capture_output=True, text=True)
    if result.returncode:
        raise SystemExit(f"{' '.join(args)[:200]} fails:\n{result.stderr[-2000:]}")
    return result.stdout


class QuietFileHandler(SimpleHTTPRequestHandler):
    # With HTTP/1.0, Python closes the connection without a TLS close_notify, and apt 3 refuses
    # that.
    protocol_version = "HTTP/1.1"

    def log_message(self, *_: object) -> None:
        """Keep the output of the test readable."""


@dataclass(frozen=True)
class Vendor:
    """A mock package publisher: its signer's name, its folder, and its server's host name."""

    signer: str
    folder: Path
    server: str
    key_file: str = "signing.key"

    @property
    def _gpg_home(self) -> Path:
        return self.folder / "gpg"

    @property
    def fingerprint(self) -> str:
        """Fingerprint of the signing key."""
        return (self.folder / "fingerprint").read_text()

    def _gpg(self, *args: str) -> str:
        base = ("gpg", "--homedir", str(self._gpg_home), "--batch", "--yes")
        with exclusive_gpg_agent(self._gpg_home):
            return run(*base, "--pinentry-mode", "loopback", "--passphrase", "", *args)

    def keys(self) -> None:
        """Create the signing key, its ``fingerprint`` file and the TLS certificates, if missing."""
        if (self.folder / "ca.pem").exists():
            return
        import trustme

        self._gpg_home.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._gpg("--quick-generate-key", self.signer, "rsa3072", "sign", "0")
        (self.folder / self.key_file).write_text(self._gpg("--armor", "--export"))
        key_listing = self._gpg("--with-colons", "--list-keys").splitlines()
        (self.folder / "fingerprint").write_text(
            next(line.split(":")[9] for line in key_listing if line.startswith("fpr"))
        )
        ca = trustme.CA()
        server_cert = ca.issue_cert(self.server)
        server_cert.private_key_and_cert_chain_pem.write_to_path(str(self.folder / "server.pem"))
        ca.cert_pem.write_to_path(str(self.folder / "ca.pem"))

    @contextmanager
    def serving(self, folder: Path) -> Iterator[str]:
        """Serve a folder over HTTPS on loopback, and yield its URL with the server's name."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.folder / "server.pem")
        with ThreadingHTTPServer(
            ("127.0.0.1", 0), partial(QuietFileHandler, directory=folder)
        ) as server:
            server.socket = context.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, daemon=True).start()
            try:
                yield f"https://{self.server}:{server.server_address[1]}"
            finally:
                server.shutdown()

    # --- dpkg ----------------------------------------------------------------------------------

    def _deb(self, package: Package, version: str, target: Path) -> None:
        """Build a package as the .deb file ``target``."""
        with tempfile.TemporaryDirectory(dir=self.folder) as temporary:
            root = Path(temporary)
            root.chmod(0o755)
            _write_tree(root, package.files, package.folders)
            control = root / "DEBIAN"
            control.mkdir()
            depends = ["python3", "openssl", *package.requires, *package.requires_debian]
            (control / "control").write_text(
                f"Package: {package.name}\nVersion: {version}-1\nArchitecture: amd64\n"
                f"Maintainer: {self.signer} <tests@example.org>\nDepends: {', '.join(depends)}\n"
                "Description: stand-in of b2ct's tests\n"
            )
            conffiles = [name for name in package.files if name.startswith("/etc/")]
            if conffiles:
                (control / "conffiles").write_text("".join(name + "\n" for name in conffiles))
            # Like debhelper, enable and start the units on installation.
            start_units = "".join(
                f"[ ! -d /run/systemd/system ] || {{ systemctl daemon-reload;"
                f" systemctl enable {unit} || :; systemctl start {unit} || :; }}\n"
                for unit in package.units
            )
            set_groups = "".join(
                f"chgrp {file.group} {name}\n"
                for name, file in package.files.items()
                if file.group != "root"
            )
            scripts = (
                ("preinst", package.pre),
                ("postinst", package.post + set_groups + start_units),
            )
            for name, text in scripts:
                if text:
                    (control / name).write_text("#!/bin/sh\nset -e\n" + text)
                    (control / name).chmod(0o755)
            run("dpkg-deb", "--build", "--root-owner-group", "-Zgzip", str(root), str(target))

    def apt_repository(
        self,
        packages: Iterable[Package],
        version: str,
        folder: Path,
        *,
        suite: str = "stable",
        component: str = "main",
    ) -> None:
        """Build the packages into a signed apt repository; several suites may share a folder."""
        pool = folder / "pool" / suite
        pool.mkdir(parents=True)
        entries = []
        for package in packages:
            file = pool / f"{package.name}_{version}-1_amd64.deb"
            self._deb(package, version, file)
            data = file.read_bytes()
            entries.append(
                run("dpkg-deb", "--field", str(file)).rstrip("\n")
                + f"\nFilename: {file.relative_to(folder)}\nSize: {len(data)}\n"
                f"SHA256: {hashlib.sha256(data).hexdigest()}\n"
            )
        index_folder = folder / f"dists/{suite}/{component}/binary-amd64"
        index_folder.mkdir(parents=True)
        index = "\n".join(entries).encode()
        (index_folder / "Packages").write_bytes(index)
        (index_folder / "Packages.gz").write_bytes(gzip.compress(index, mtime=0))
        release = folder / f"dists/{suite}/Release"
        sums = "".join(
            f" {hashlib.sha256(path.read_bytes()).hexdigest()} {path.stat().st_size}"
            f" {path.relative_to(release.parent)}\n"
            for path in sorted(index_folder.iterdir())
        )
        release.write_text(
            f"Origin: {self.signer}\nSuite: {suite}\nCodename: {suite}\nArchitectures: amd64\n"
            f"Components: {component}\nDate: {formatdate(usegmt=True)}\nSHA256:\n{sums}"
        )
        self._gpg("--clearsign", "--output", str(release.with_name("InRelease")), str(release))

    # --- rpm -----------------------------------------------------------------------------------

    def dnf_repository(self, packages: Iterable[Package], version: str, folder: Path) -> None:
        """Build the packages into a signed dnf repository."""
        folder.mkdir(parents=True)
        with tempfile.TemporaryDirectory(dir=self.folder) as temporary:
            work = Path(temporary)
            tree = work / "tree"
            tree.mkdir()
            spec = [
                "%global debug_package %{nil}", "%global __os_install_post %{nil}",
                "%global _build_id_links none", "%global _binary_payload w1.gzdio",
                "Name: vendor-set", f"Version: {version}", "Release: 1.el9",
                "Summary: tests", "License: Apache-2.0", "AutoReqProv: no", "%description",
                "tests",
            ]  # fmt: skip
            for package in packages:
                spec += _subpackage_spec(package, tree)
            spec += ["%install", "mkdir -p %{buildroot}", f"cp -a {tree}/. %{{buildroot}}/"]
            (work / "set.spec").write_text("\n".join(spec) + "\n")
            run(
                "rpmbuild", "-bb", "--quiet", "--define", f"_topdir {work}", "--define",
                f"_rpmdir {work}/out", "--define", f"_dbpath {work}/db", str(work / "set.spec"),
            )  # fmt: skip
            files = sorted((work / "out").rglob("*.rpm"))
            with exclusive_gpg_agent(self._gpg_home):
                run(
                    "rpmsign", "--define", f"__gpg {shutil.which('gpg')}",
                    "--define", f"_gpg_path {self._gpg_home}",
                    "--define", f"_gpg_name {self.signer}", "--define",
                    "_gpg_sign_cmd_extra_args --batch --pinentry-mode loopback --passphrase ''",
                    "--define", f"_dbpath {work}/db", "--addsign", *map(str, files),
                )  # fmt: skip
            for file in files:
                shutil.move(file, folder / file.name)
        run("createrepo_c", "--quiet", "--no-database", "--simple-md-filenames", str(folder))
        self._gpg("--armor", "--detach-sign", str(folder / "repodata/repomd.xml"))


def _write_tree(root: Path, files: dict[str, File], folders: tuple[str, ...] = ()) -> None:
    """Create a package's folders and files below ``root``."""
    for name in folders:
        (root / name[1:]).mkdir(parents=True, exist_ok=True)
    for name, file in files.items():
        path = root / name[1:]
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(file.text.encode() if isinstance(file.text, str) else file.text)
        path.chmod(file.mode)


def _subpackage_spec(package: Package, tree: Path) -> list[str]:
    """Return the spec lines of a package, and write its files into ``tree``."""
    files = {**package.files, **package.files_el}
    requires = ("python3", *package.requires, *package.requires_el)
    lines = [
        f"%package -n {package.name}", f"Summary: {package.name} of the tests",
        "AutoReqProv: no", *(f"Requires: {name}" for name in requires),
        f"%description -n {package.name}", "A stand-in of b2ct's tests.",
        f"%pre -n {package.name}", package.pre or ":",
        f"%post -n {package.name}", package.post or ":",
        "[ ! -d /run/systemd/system ] || systemctl daemon-reload || :",
        f"%files -n {package.name}", "%defattr(-,root,root,-)",
        *(f'%dir "{name}"' for name in package.folders),
    ]  # fmt: skip
    for name, file in files.items():
        config_flag = "%config(noreplace) " if name.startswith("/etc/") else ""
        lines.append(f'{config_flag}%attr({file.mode:04o},root,{file.group}) "{name}"')
    _write_tree(tree, files, package.folders)
    return lines

"""`b2ct oemdrv --worker`: the medium that installs workers with Enterprise Linux."""

from __future__ import annotations

import hashlib
import json
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.image.workers import cvmfs
from b2ct.load import load_site
from b2ct.model import RELEASES, ReleaseId
from tests.support.keys import Key
from tests.support.media import fattools
from tests.support.media.worker_images import EXAMPLE, write_example_site


def make(folder: Path, out: Path, *options: str) -> Result:
    """Run the command in a folder of its own, without the vault's password."""
    out.parent.mkdir()
    return CliRunner().invoke(
        main, ["oemdrv", str(folder), "--worker", "-o", str(out), *options], env={"HOME": "/"}
    )


def with_key(tmp_path: Path, address: str, key: Key) -> Path:
    """Return a site that takes the client's packages from a mirror."""
    text = f"""
cvmfs:
  package_repository: https://mirror.example.org/cvmrepo
  gpg_key: {address}
  gpg_fingerprint: "{key.fingerprint}"
"""
    return write_example_site(tmp_path, text)


def test_a_medium(tmp_path: Path, tls_web, vendor_key: Key, stranger_key: Key) -> None:
    """Only the expected key gets on it, even if the mirror's file has others."""
    tls_web.put("/key", stranger_key.public + vendor_key.public)
    out = tmp_path / "out/worker.iso"
    done = make(with_key(tmp_path, f"{tls_web.url}/key", vendor_key), out, "--release", "rocky-9")
    assert (done.exit_code, done.stderr) == (0, ""), done.output
    assert "worker.iso: " in done.stdout
    assert out.stat().st_mode & 0o777 == 0o644
    found = fattools.probe(out, 0)
    assert (found["TYPE"], found["LABEL"]) == ("iso9660", "OEMDRV")
    target = tmp_path / "ks.cfg"
    read = ["xorriso", "-osirrox", "on", "-indev", str(out), "-extract", "/ks.cfg", str(target)]
    subprocess.run(read, capture_output=True, check=True)
    text = target.read_text()
    assert "baseurl=https://mirror.example.org/cvmrepo/yum/cvmfs/EL/9/x86_64" in text
    (line,) = (one for one in text.splitlines() if "RPM-GPG-KEY-CernVM '" in one)
    key = "\n".join(word for word in line.split("'") if word.strip())
    shown = subprocess.run(
        ["gpg", "--show-keys", "--with-colons"], input=key, capture_output=True, text=True,
        check=False,
    )  # fmt: skip
    assert vendor_key.fingerprint in shown.stdout
    assert stranger_key.fingerprint not in shown.stdout
    manifest = json.loads(Path(f"{out}.manifest.json").read_text())
    assert manifest["release"] == "rocky-9"
    assert manifest["kickstarts"] == {"/ks.cfg": hashlib.sha256(text.encode()).hexdigest()}


@pytest.mark.parametrize(("release", "both"), [("almalinux-9", True), ("almalinux-10", False)])
def test_below_el_10_the_vendors_older_key_is_trusted_too(
    release: str, both: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The keys are those of packaging/rpm in CVMFS's source."""
    folder = "https://cvmrepo.s3.cern.ch/cvmrepo/yum"
    keys = [f"{folder}/RPM-GPG-KEY-CernVM-2048 FD80468D49B3B24C341741FC8CE0A76C497EA957"]
    keys += [f"{folder}/RPM-GPG-KEY-CernVM 70B9890488208E315ED45208230D389D8AE45CE7"] * both
    monkeypatch.setattr(cvmfs.Client, "get_small_file", lambda _, url: url.encode())
    monkeypatch.setattr(
        cvmfs, "extract_key", lambda data, fingerprint, *_, **__: data + f" {fingerprint}".encode()
    )
    *written, source = cvmfs.yum_files(load_site(EXAMPLE), RELEASES[ReleaseId(release)])
    assert [file.lines[0] for file in written] == keys
    assert "gpgkey=" + " ".join(f"file://{file.path}" for file in written) in source.lines


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (("--release", "debian-13"), "b2ct image build SITE --worker --release debian-13"),
        (("--release", "almalinux-8"), "choose one of almalinux-9, "),
        (("--release", "almalinux-99"), "'almalinux-99' is not one of"),
        (("--all",), "--worker goes with neither NODE nor --all"),
        (("control1",), "--worker goes with neither NODE nor --all"),
    ],
)
def test_what_cannot_be_made(tmp_path: Path, options: tuple[str, ...], said: str) -> None:
    out = tmp_path / "out/worker.iso"
    done = make(EXAMPLE, out, *options)
    assert (done.exit_code, said in done.stderr) == (2, True), done.output
    assert list(out.parent.iterdir()) == []


def test_no_medium_without_the_right_key(tmp_path: Path, tls_web, vendor_key, stranger_key) -> None:
    out = tmp_path / "missing/worker.iso"
    done = make(with_key(tmp_path, f"{tls_web.url}/key", vendor_key), out)
    assert (done.exit_code, list(out.parent.iterdir())) == (2, [])
    assert "the signing key of the CVMFS client's packages is missing" in done.stderr
    assert "cvmfs.package_repository and cvmfs.gpg_key" in done.stderr
    tls_web.put("/key", stranger_key.public)
    out = tmp_path / "wrong/worker.iso"
    done = make(with_key(tmp_path, f"{tls_web.url}/key", vendor_key), out)
    assert (done.exit_code, list(out.parent.iterdir())) == (2, [])
    assert f"but {vendor_key.fingerprint} is expected" in done.stderr

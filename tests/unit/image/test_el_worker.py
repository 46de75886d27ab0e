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


def run_oemdrv(site_folder: Path, out: Path, *options: str) -> Result:
    """Run ``b2ct oemdrv --worker`` with a new output folder and no vault password."""
    out.parent.mkdir()
    return CliRunner().invoke(
        main, ["oemdrv", str(site_folder), "--worker", "-o", str(out), *options], env={"HOME": "/"}
    )


def site_with_mirror_key(tmp_path: Path, key_url: str, key: Key) -> Path:
    """Return a site that takes CVMFS packages from a mirror with this signing key."""
    text = f"""
cvmfs:
  package_repository: https://mirror.example.org/cvmrepo
  gpg_key: {key_url}
  gpg_fingerprint: "{key.fingerprint}"
"""
    return write_example_site(tmp_path, text)


def test_worker_medium_has_kickstart_with_only_expected_gpg_key(
    tmp_path: Path, tls_web, vendor_key: Key, stranger_key: Key
) -> None:
    """The mirror's key file also contains another key, which must be left out."""
    tls_web.put("/key", stranger_key.public + vendor_key.public)
    out = tmp_path / "out/worker.iso"
    result = run_oemdrv(
        site_with_mirror_key(tmp_path, f"{tls_web.url}/key", vendor_key),
        out,
        "--release",
        "rocky-9",
    )
    assert (result.exit_code, result.stderr) == (0, ""), result.output
    assert "worker.iso: " in result.stdout
    assert out.stat().st_mode & 0o777 == 0o644
    probed = fattools.probe(out, 0)
    assert (probed["TYPE"], probed["LABEL"]) == ("iso9660", "OEMDRV")
    target = tmp_path / "ks.cfg"
    extract = ["xorriso", "-osirrox", "on", "-indev", str(out), "-extract", "/ks.cfg", str(target)]
    subprocess.run(extract, capture_output=True, check=True)
    text = target.read_text()
    assert "baseurl=https://mirror.example.org/cvmrepo/yum/cvmfs/EL/9/x86_64" in text
    (line,) = (
        kickstart_line
        for kickstart_line in text.splitlines()
        if "RPM-GPG-KEY-CernVM '" in kickstart_line
    )
    key = "\n".join(word for word in line.split("'") if word.strip())
    gpg_result = subprocess.run(
        ["gpg", "--show-keys", "--with-colons"], input=key, capture_output=True, text=True,
        check=False,
    )  # fmt: skip
    assert vendor_key.fingerprint in gpg_result.stdout
    assert stranger_key.fingerprint not in gpg_result.stdout
    manifest = json.loads(Path(f"{out}.manifest.json").read_text())
    assert manifest["release"] == "rocky-9"
    assert manifest["kickstarts"] == {"/ks.cfg": hashlib.sha256(text.encode()).hexdigest()}


@pytest.mark.parametrize(
    ("release", "has_old_key"), [("almalinux-9", True), ("almalinux-10", False)]
)
def test_older_cvmfs_signing_key_is_also_trusted_below_el_10(
    release: str, has_old_key: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The keys are those of packaging/rpm in CVMFS's source.

    The mocks make each key file contain its URL and expected fingerprint.
    """
    folder = "https://cvmrepo.s3.cern.ch/cvmrepo/yum"
    keys = [f"{folder}/RPM-GPG-KEY-CernVM-2048 FD80468D49B3B24C341741FC8CE0A76C497EA957"]
    keys += [f"{folder}/RPM-GPG-KEY-CernVM 70B9890488208E315ED45208230D389D8AE45CE7"] * has_old_key
    monkeypatch.setattr(cvmfs.Client, "get_small_file", lambda _, url: url.encode())
    monkeypatch.setattr(
        cvmfs, "extract_key", lambda data, fingerprint, *_, **__: data + f" {fingerprint}".encode()
    )
    *key_files, repo_file = cvmfs.yum_files(load_site(EXAMPLE), RELEASES[ReleaseId(release)])
    assert [file.lines[0] for file in key_files] == keys
    assert "gpgkey=" + " ".join(f"file://{file.path}" for file in key_files) in repo_file.lines


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (("--release", "debian-13"), "b2ct image build SITE --worker --release debian-13"),
        (("--release", "almalinux-8"), "choose one of almalinux-9, "),
        (("--release", "almalinux-99"), "'almalinux-99' is not one of"),
        (("--all",), "--worker goes with neither NODE nor --all"),
        (("control1",), "--worker goes with neither NODE nor --all"),
    ],
)
def test_unsupported_release_or_node_selection_is_refused(
    tmp_path: Path, options: tuple[str, ...], message: str
) -> None:
    out = tmp_path / "out/worker.iso"
    result = run_oemdrv(EXAMPLE, out, *options)
    assert (result.exit_code, message in result.stderr) == (2, True), result.output
    assert list(out.parent.iterdir()) == []


def test_no_medium_is_built_if_signing_key_is_missing_or_wrong(
    tmp_path: Path, tls_web, vendor_key, stranger_key
) -> None:
    out = tmp_path / "missing/worker.iso"
    result = run_oemdrv(site_with_mirror_key(tmp_path, f"{tls_web.url}/key", vendor_key), out)
    assert (result.exit_code, list(out.parent.iterdir())) == (2, [])
    assert "the signing key of the CVMFS client's packages is missing" in result.stderr
    assert "cvmfs.package_repository and cvmfs.gpg_key" in result.stderr
    tls_web.put("/key", stranger_key.public)
    out = tmp_path / "wrong/worker.iso"
    result = run_oemdrv(site_with_mirror_key(tmp_path, f"{tls_web.url}/key", vendor_key), out)
    assert (result.exit_code, list(out.parent.iterdir())) == (2, [])
    assert f"but {vendor_key.fingerprint} is expected" in result.stderr

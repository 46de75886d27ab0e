"""A site with emulated BMCs, whose nodes are folders behind a fake ssh."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from ansible.parsing.vault import VaultLib, VaultSecret
from click.testing import CliRunner, Result

from b2ct.bmc import idrac, redfish, run
from b2ct.cli import main
from b2ct.downloads.checksums import sha256_of
from b2ct.image.store import SQUASHFS_FILE, Image, Manifest
from iso_builder.image import Image as IsoFile
from iso_builder.volume import read_volume
from tests.support.doubles.fake_bmc import PASSWORD, USER, EmulatedBmcs, emulated_bmcs
from tests.support.media.starters import BOOT_FILES
from tests.support.sites.site_texts import HEAD

MACS = {"node1": "52:54:00:20:01:1a", "node2": "52:54:00:20:02:1a"}
SITE = f"""\
{HEAD}networks:
  service: {{purpose: service, ipv4: {{subnet: 10.20.0.0/24, gateway: 10.20.0.1}}}}
install: {{release: debian-13}}
hardware:
  box:
    attach: {{service: {{device: eno1}}}}
    disk: {{rule: {{min_size: 400GB}}, erase: blank}}
    volumes: {{root: {{size: 40GiB, mount: /}}}}
    board: {{url: "URL", user: {USER}, fingerprint: "FINGERPRINT"}}
nodes:
  node1:
    roles: [control, hypervisor]
    hardware: box
    macs: {{eno1: "{MACS["node1"]}"}}
    addresses: {{service: 10.20.0.21}}
  node2:
    roles: [hypervisor]
    hardware: box
    macs: {{eno1: "{MACS["node2"]}"}}
    addresses: {{service: 10.20.0.22}}
"""
#: Like the real ssh, this uses the first value of an option, and exits with 255 if it cannot log
#: in.
FAKE_SSH = r"""#!/bin/sh
strict=
for word; do
    case $word in *StrictHostKeyChecking=*) strict=${strict:-${word##*=}} ;; esac
    host=$command command=$word
done
node=$NODES/$host
[ -e "$node/up" ] || { echo "ssh: connect to host $host port 22: No route to host" >&2; exit 255; }
if [ -e "$node/new-key" ]; then
    [ "$strict" = no ] || { echo 'Host key verification failed.' >&2; exit 255; }
    case $command in sudo*) : >"$NODES/sudo-with-unknown-key" ;; esac
fi
paths="s| /etc/| $node/etc/|; s| /var/| $node/var/|g; s| /proc/\[| $node/proc/[|"
paths="$paths; s| /sys/| $node/sys/|g; s|uname -n|echo $host|"
exec sh -c "$(printf '%s' "${command#sudo -n }" | sed "$paths")"
"""


@dataclass
class BmcSite:
    """A site with emulated BMCs and fake nodes.

    ``started`` holds, by node, the preseed or kickstart text of the CD that the node last booted.
    """

    folder: Path
    bmcs: EmulatedBmcs
    started: dict[str, str] = field(default_factory=dict)

    @property
    def site(self) -> Path:
        return self.folder / "site"

    def edit(self, old: str, new: str) -> None:
        """Replace a text in site.yml."""
        text = (self.site / "site.yml").read_text()
        assert old in text
        (self.site / "site.yml").write_text(text.replace(old, new))

    def vault(self, **variables: object) -> None:
        """Replace the site's vault.yml with these variables, encrypted."""
        secret = VaultSecret(b"test")
        (self.site / "vault.yml").write_bytes(VaultLib().encrypt(json.dumps(variables), secret))

    def system(self, host: str, node: str = "", kickstart: str = "old", *programs: str) -> Path:
        """Make a fake running system reachable at the address of ``host``, and return its root.

        ``node`` is the name under which b2ct installed it, or empty for a foreign system.
        ``kickstart`` is the recorded checksum: any but "old" means a new installation, with an
        unknown ssh host key. ``programs`` are further running processes.
        """
        root = self.folder / "nodes" / host
        shutil.rmtree(root, ignore_errors=True)
        for pid, program in enumerate(("systemd", "qemu-ga", *programs), 1):
            (root / f"proc/{pid}").mkdir(parents=True)
            (root / f"proc/{pid}/comm").write_text(f"{program}\n")
        (root / "etc/b2ct").mkdir(parents=True)
        if node:
            facts = {"node": node, "kickstart_sha256": kickstart}
            (root / "etc/b2ct/installed.json").write_text(json.dumps(facts) + "\n")
        if kickstart != "old":
            (root / "new-key").touch()
        (root / "up").touch()
        return root

    def running(self, name: str, *programs: str) -> Path:
        """Power on a node with an earlier b2ct installation, and let site.yml allow erasing it."""
        self.edit("erase: blank", "erase: b2ct")
        self.bmcs.set_power(name, "On")
        return self.system(name, name, "old", *programs)

    def on_power(self, name: str, on: bool, cd: Path | None) -> None:
        """Simulate a power change: the system goes down, and a boot CD installs a new one."""
        (self.folder / "nodes" / name / "up").unlink(missing_ok=True)
        if cd is not None:
            with IsoFile(cd) as image:
                files = read_volume(image).files
                (file,) = (
                    entry for path, entry in files.items() if path.endswith((".preseed", ".ks"))
                )
                text = image.read(file.offset, file.size)
            self.started[name] = text.decode()
            self.system(name, name, hashlib.sha256(text).hexdigest())

    def install(self, *options: str, code: int = 0) -> Result:
        """Run `b2ct install`, check its exit code, and assert that it prints no BMC password."""
        argv = ["install", str(self.site), *options]
        result = CliRunner().invoke(main, argv, catch_exceptions=False)
        assert result.exit_code == code, result.output
        assert PASSWORD not in result.output
        return result

    def refusal(self, *options: str) -> str:
        """Run an installation that must be refused without changing a BMC; return the error."""
        message = self.install(*options, code=2).stderr
        assert self.bmcs.changes == []
        return message


@pytest.fixture
def bmc_site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[BmcSite]:
    """Yield a two-node site with emulated BMCs, a fake ssh and a dummy system image."""
    for name in ("bin", "site/group_vars", "nodes", "image"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "bin/ssh").write_text(FAKE_SSH)
    (tmp_path / "bin/ssh").chmod(0o755)
    (tmp_path / "password").write_text("test")
    (tmp_path / "site/group_vars/all.yml").write_text("ansible_host: '{{ inventory_hostname }}'")
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    for variable, name in {
        "NODES": "nodes",
        "B2CT_LOCK_FILE": "lock",
        "XDG_STATE_HOME": "state",
        "B2CT_BASE_DIR": "store",
        "B2CT_VAULT_PASSWORD_FILE": "password",
    }.items():
        monkeypatch.setenv(variable, str(tmp_path / name))
    monkeypatch.setattr(run, "POLL_INTERVAL_S", 0.05)
    monkeypatch.setattr(redfish, "RETRY_PAUSE_S", 0.01)
    monkeypatch.setattr(idrac, "POLL_INTERVAL_S", 0.01)
    for name in (SQUASHFS_FILE, *BOOT_FILES):
        (tmp_path / "image" / name).write_text(name)
    hashes = {name: sha256_of(tmp_path / "image" / name) for name in (SQUASHFS_FILE, *BOOT_FILES)}
    image = Image(tmp_path / "image", Manifest("debian-13", "", "", "2026-01-02", 1, 1000, hashes))
    monkeypatch.setattr("b2ct.bmc.isos.choose_images", lambda *_: (image,))
    with emulated_bmcs(tmp_path / "boards", MACS) as bmcs:
        fake_site = BmcSite(tmp_path, bmcs)
        bmcs.on_power = fake_site.on_power
        text = SITE.replace("URL", bmcs.url).replace("FINGERPRINT", bmcs.fingerprint)
        (fake_site.site / "site.yml").write_text(text)
        fake_site.vault(vault_board_passwords=dict.fromkeys(MACS, PASSWORD))
        yield fake_site

"""Disks of a SAN, made of files."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.san import SanError, run
from ansible_collections.b2ct.cloud.plugins.module_utils.san_volume import SharedVolume, group_steps

#: LVM without udev and without any disk but the test's own.
LVM = """\
devices {{
    filter = [{allowed}, "r|.*|"]
    global_filter = [{allowed}, "r|.*|"]
    obtain_device_list_from_udev = 0
    hints = "none"
    use_devicesfile = {listed}
}}
backup {{ backup = 0 archive = 0 }}
activation {{ udev_sync = 0 udev_rules = 0 }}
"""


@dataclass(frozen=True)
class San:
    """Two empty disks, and a folder for LVM's configuration."""

    folder: Path
    disks: dict[str, str]

    def configure_lvm(self, *, listed: bool = False) -> None:
        """Let LVM see both disks; ``listed`` as on EL 9, where it uses only those on its list."""
        allowed = ", ".join(f'"a|^{disk}$|"' for disk in self.disks.values())
        (self.folder / "lvm.conf").write_text(LVM.format(allowed=allowed, listed=int(listed)))
        (self.folder / "devices").mkdir(exist_ok=True)
        (self.folder / "devices/system.devices").write_text("VERSION=1.1.1\n")

    def make(self, erase: dict[str, str], group: str = "vg-san", disk: str = "disk1") -> None:
        """Make a volume group of a disk as the role does, with a consent."""
        for step in group_steps(run, SharedVolume(group, {disk: self.disks[disk]}, ""), erase):
            code, out, err = run(*step.argv)
            assert code == 0, out + err

    def refused(self, erase: dict[str, str], group: str = "vg-san", disk: str = "disk1") -> str:
        """Return why that is refused; the disk is as it was."""
        before = Path(self.disks[disk]).read_bytes()
        with pytest.raises(SanError) as caught:
            self.make(erase, group, disk)
        assert Path(self.disks[disk]).read_bytes() == before
        return str(caught.value)


@pytest.fixture
def san(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[San]:
    monkeypatch.setenv("LVM_SYSTEM_DIR", str(tmp_path))
    monkeypatch.setenv("LVM_SUPPRESS_FD_WARNINGS", "1")
    with ExitStack() as end:
        disks = {}
        for name in ("disk1", "disk2"):
            image = tmp_path / name
            image.touch()
            os.truncate(image, 32 << 20)
            done = subprocess.check_output(["losetup", "--find", "--show", image], text=True)
            disks[name] = done.strip()
            end.callback(subprocess.run, ["losetup", "--detach", done.strip()], check=True)
        found = San(tmp_path, disks)
        found.configure_lvm()
        yield found

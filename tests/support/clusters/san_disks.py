"""SAN disks simulated by loop devices."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from b2ct.shared.san import SanError, run
from b2ct.shared.san_volume import SharedVolume, group_steps

#: An lvm.conf that uses no udev, and no disks but the test's own.
LVM_CONF = """\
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
        """Let LVM see both disks. With ``listed``, it uses an empty devices file, as on EL 9."""
        allowed = ", ".join(f'"a|^{disk}$|"' for disk in self.disks.values())
        (self.folder / "lvm.conf").write_text(LVM_CONF.format(allowed=allowed, listed=int(listed)))
        (self.folder / "devices").mkdir(exist_ok=True)
        (self.folder / "devices/system.devices").write_text("VERSION=1.1.1\n")

    def make(self, erase: dict[str, str], group: str = "vg-san", disk: str = "disk1") -> None:
        """Create a volume group on a disk as the role does; ``erase`` is the consent to wipe."""
        for step in group_steps(run, SharedVolume(group, {disk: self.disks[disk]}, ""), erase):
            code, out, err = run(*step.argv)
            assert code == 0, out + err

    def refused(self, erase: dict[str, str], group: str = "vg-san", disk: str = "disk1") -> str:
        """Return the error with which ``make`` fails, and assert that the disk is unchanged."""
        before = Path(self.disks[disk]).read_bytes()
        with pytest.raises(SanError) as caught:
            self.make(erase, group, disk)
        assert Path(self.disks[disk]).read_bytes() == before
        return str(caught.value)


@pytest.fixture
def san(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[San]:
    """Yield two empty 32 MiB loop devices, with an LVM configuration that sees only them."""
    monkeypatch.setenv("LVM_SYSTEM_DIR", str(tmp_path))
    monkeypatch.setenv("LVM_SUPPRESS_FD_WARNINGS", "1")
    with ExitStack() as stack:
        disks = {}
        for name in ("disk1", "disk2"):
            image = tmp_path / name
            image.touch()
            os.truncate(image, 32 << 20)
            loop_device = subprocess.check_output(["losetup", "--find", "--show", image], text=True)
            disks[name] = loop_device.strip()
            stack.callback(subprocess.run, ["losetup", "--detach", loop_device.strip()], check=True)
        loop_san = San(tmp_path, disks)
        loop_san.configure_lvm()
        yield loop_san

"""Find out whether KVM works on this host, by booting a kernel: /dev/kvm alone proves nothing."""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Final

from b2ct.lab.image import MessageCallback
from b2ct.lab.qemu import BARE_QEMU
from b2ct.system.process import tied

_KVM_DEVICE: Final = Path("/dev/kvm")
#: Seconds to wait for the kernel's first line, which KVM prints within one second.
_BOOT_LIMIT_S: Final = 8.0
_KERNEL_BANNER: Final = b"Linux version"


def choose_accelerator(kernel: Path, say: MessageCallback) -> str:
    """Return ``kvm`` if a kernel boots with it, else ``tcg``; ``B2CT_LAB_ACCEL`` overrides that."""
    override = os.environ.get("B2CT_LAB_ACCEL", "")
    if override in {"kvm", "tcg"}:
        return override
    if os.access(_KVM_DEVICE, os.R_OK | os.W_OK) and _boots_with_kvm(kernel):
        return "kvm"
    say("KVM does not work here: the VMs are emulated, which is about ten times slower")
    return "tcg"


def _boots_with_kvm(kernel: Path) -> bool:
    """Return whether a kernel prints its banner in time when QEMU boots it with KVM."""
    with tempfile.TemporaryDirectory(prefix="b2ct-kvm-") as folder:
        console_log = Path(folder, "console")
        argv = [*BARE_QEMU, "-m", "256", "-no-reboot", "-serial", f"file:{console_log}"]
        argv += ["-machine", "q35", "-accel", "kvm", "-cpu", "host"]
        argv += ["-kernel", str(kernel), "-append", "console=ttyS0 panic=-1"]
        qemu = subprocess.Popen(
            tied(argv),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        try:
            deadline = time.monotonic() + _BOOT_LIMIT_S
            while qemu.poll() is None and time.monotonic() < deadline:
                if console_log.exists() and _KERNEL_BANNER in console_log.read_bytes():
                    return True
                time.sleep(0.1)
            return console_log.exists() and _KERNEL_BANNER in console_log.read_bytes()
        finally:
            qemu.kill()
            qemu.wait()

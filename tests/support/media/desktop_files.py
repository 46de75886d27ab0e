"""Read and patch the files of desktop VMs."""

import os

from b2ct.image.desktop.scratch import scratch_files
from b2ct.image.desktop.vm import read_desktop_vm
from iso_builder.progress import silent
from tests.support.media.desktops import raw_content_of


def read_vm_and_disks(*paths, progress=silent):
    """Read a desktop VM from its files; return the VM and the raw content of each disk.

    The converted disks are open qcow2 scratch files, which qemu-img reads through /proc.
    """
    with scratch_files() as scratch:
        vm = read_desktop_vm(paths, scratch, progress)
        files = [f"/proc/{os.getpid()}/fd/{disk.file.fileno()}" for disk in vm.disks]
        return vm, [raw_content_of(file, "qcow2", paths[0].parent) for file in files]


def patch_file(path, offset, content):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(content)
    return path

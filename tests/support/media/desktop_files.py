"""Read and patch the files of desktop VMs."""

import os

from b2ct.image.desktop.scratch import scratch_files
from b2ct.image.desktop.vm import read_desktop_vm
from iso_builder.progress import silent
from tests.support.media.desktops import content_of


def read(*paths, progress=silent):
    """Return a machine, and the contents of its disks."""
    with scratch_files() as scratch:
        machine = read_desktop_vm(paths, scratch, progress)
        files = [f"/proc/{os.getpid()}/fd/{disk.file.fileno()}" for disk in machine.disks]
        return machine, [content_of(file, "qcow2", paths[0].parent) for file in files]


def patch(path, offset, content):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(content)
    return path

"""Whether the machines of `b2ct vm import` have what they need to start."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from xml.etree.ElementTree import Element

import pytest

from b2ct.model import Role
from b2ct.node.vms import MINE
from b2ct.opennebula.desktop.template import IMPORTED, OVMF_CODE
from b2ct.opennebula.desktop.transfer import ERROR, TEMPORARY_IMAGE_NAME
from b2ct.opennebula.oned import Oned
from b2ct.remote.hosts import RemoteHosts
from b2ct.verify.job import Job

GROUPS = ("control",)
UNITS = ("opennebula",)
# No role has made these templates.
ROLES = ()

#: For each ``FIRMWARE`` that an import writes, a command that succeeds if a hypervisor has it.
_UEFI_TESTS = {
    "UEFI": "virsh -c qemu:///system domcapabilities --machine q35 | grep -q '>efi</value>'",
    OVMF_CODE: f"test -r {OVMF_CODE}",
}


def test_imported_templates(oned: Oned, job: Job, warn: Callable[[str], None]) -> None:
    """Templates of imported desktop VMs have their images and their firmware"""
    templates = [
        one
        for one in oned.pool("one.templatepool.info", lambda _, why: warn(why))
        if one.find(f"TEMPLATE/{IMPORTED}") is not None
    ]
    left = [
        f"an import or export is running, or has left the image {one.findtext('NAME')!r}:"
        f" oneimage delete {one.findtext('ID')}"
        for one in oned.pool("one.imagepool.info", owner=MINE)
        if TEMPORARY_IMAGE_NAME.fullmatch(one.findtext("NAME", ""))
    ]
    if not templates and not left:
        pytest.skip("no VM was imported")
    # What users do to their own templates and images must not reject the site.
    if warnings := [*_lost_images(oned, templates), *left]:
        warn("\n".join(warnings))
    firmwares = {one.findtext("TEMPLATE/OS/FIRMWARE", "") for one in templates}
    tests = [test for firmware, test in _UEFI_TESTS.items() if firmware in firmwares]
    names = job.site.with_role(Role.HYPERVISOR) if tests else ()
    with job.open(RemoteHosts, names) as hosts:
        answers = hosts.run_each(dict.fromkeys(names, " && ".join(tests)))
    lacking = [f"{name} {one.reason}".strip() for name, one in answers.items() if one.code]
    words = (
        f"imported VMs need UEFI, which was not found on: {', '.join(lacking)}. Run the"
        " stage opennebula again, which installs the package ovmf (Debian) or edk2-ovmf"
    )
    # Users can write the mark of an import into their own templates.
    own = {it.findtext("TEMPLATE/OS/FIRMWARE") for it in templates if it.findtext("UID") == "0"}
    assert not (lacking and own & _UEFI_TESTS.keys()), words
    if lacking:
        warn(words)


def _lost_images(oned: Oned, templates: list[Element]) -> Iterator[str]:
    usable = set[str | None]()
    images = oned.pool("one.imagepool.info", lambda number, _: usable.add(str(number)))
    usable |= {one.findtext("ID") for one in images if one.findtext("STATE") != ERROR}
    for one in templates:
        for number in one.findall("TEMPLATE/DISK/IMAGE_ID"):
            if number.text not in usable:
                yield (
                    f"the template {one.findtext('NAME')!r} needs the image {number.text!r},"
                    f" which is gone or has failed: onetemplate delete {one.findtext('ID')}"
                )

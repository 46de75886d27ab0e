"""Check that VMs imported with `b2ct vm import` have the images and firmware to start."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from xml.etree.ElementTree import Element

import pytest

from b2ct.model import Role
from b2ct.opennebula.desktop.template import IMPORTED, OVMF_CODE
from b2ct.opennebula.desktop.transfer import ERROR, TEMPORARY_IMAGE_NAME
from b2ct.opennebula.oned import Oned
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.vms import MINE
from b2ct.verify.job import Job

GROUPS = ("control",)
UNITS = ("opennebula",)
# No role creates these templates, so no role can repair them.
ROLES = ()

#: For each ``FIRMWARE`` that an import writes, a command that succeeds if a hypervisor has it.
_UEFI_TESTS = {
    "UEFI": "virsh -c qemu:///system domcapabilities --machine q35 | grep -q '>efi</value>'",
    OVMF_CODE: f"test -r {OVMF_CODE}",
}


def test_imported_templates(oned: Oned, job: Job, warn: Callable[[str], None]) -> None:
    """Templates of imported desktop VMs have their images and their firmware"""
    templates = [
        template
        for template in oned.pool("one.templatepool.info", lambda _, reason: warn(reason))
        if template.find(f"TEMPLATE/{IMPORTED}") is not None
    ]
    leftovers = [
        f"an import or export is running, or has left the image {image.findtext('NAME')!r}:"
        f" oneimage delete {image.findtext('ID')}"
        for image in oned.pool("one.imagepool.info", owner=MINE)
        if TEMPORARY_IMAGE_NAME.fullmatch(image.findtext("NAME", ""))
    ]
    if not templates and not leftovers:
        pytest.skip("no VM was imported")
    # What users do to their own templates and images must not fail the site's verification.
    if warnings := [*_missing_image_warnings(oned, templates), *leftovers]:
        warn("\n".join(warnings))
    firmwares = {template.findtext("TEMPLATE/OS/FIRMWARE", "") for template in templates}
    uefi_tests = [test for firmware, test in _UEFI_TESTS.items() if firmware in firmwares]
    hypervisors = job.site.with_role(Role.HYPERVISOR) if uefi_tests else ()
    with job.open(RemoteHosts, hypervisors) as hosts:
        results = hosts.run_each(dict.fromkeys(hypervisors, " && ".join(uefi_tests)))
    hosts_without_uefi = [
        f"{name} {result.reason}".strip() for name, result in results.items() if result.code
    ]
    message = (
        f"imported VMs need UEFI, which was not found on: {', '.join(hosts_without_uefi)}. Run the"
        " stage opennebula again, which installs the package ovmf (Debian) or edk2-ovmf"
    )
    # Only oneadmin's templates can fail the check: any user can add the import marker to a
    # template.
    admin_firmwares = {
        template.findtext("TEMPLATE/OS/FIRMWARE")
        for template in templates
        if template.findtext("UID") == "0"
    }
    assert not (hosts_without_uefi and admin_firmwares & _UEFI_TESTS.keys()), message
    if hosts_without_uefi:
        warn(message)


def _missing_image_warnings(oned: Oned, templates: list[Element]) -> Iterator[str]:
    """Yield a warning for each template disk whose image is deleted or in error.

    An image that is too large to read is passed to the pool's callback, and counts as usable.
    """
    usable_ids = set[str | None]()
    images = oned.pool("one.imagepool.info", lambda image_id, _: usable_ids.add(str(image_id)))
    usable_ids |= {image.findtext("ID") for image in images if image.findtext("STATE") != ERROR}
    for template in templates:
        for image_id in template.findall("TEMPLATE/DISK/IMAGE_ID"):
            if image_id.text not in usable_ids:
                yield (
                    f"the template {template.findtext('NAME')!r} needs the image {image_id.text!r},"
                    f" which is gone or has failed: onetemplate delete {template.findtext('ID')}"
                )

"""Check that no image in OpenNebula was revoked by its publisher."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.image.revocations import revocations
from b2ct.image.sharing.import_disks import refresh_revocations
from b2ct.opennebula.frontend import Frontend, is_active
from b2ct.shared.node.packing import script
from b2ct.text.console import human_count
from b2ct.verify.job import Job

GROUPS = ("control",)
UNITS = ("opennebula",)
# No role replaces an image.
ROLES = ()
NOT_NEEDED = ("test_no_image_is_revoked",)

#: Prints the images whose SHA256 is among the arguments, each with the VMs that run from it.
IMAGE_USE_SCRIPT = script("oned_image_use")
_MAX_LISTED_VMS = 10


def test_no_image_is_revoked(host: Host, variables: Mapping[str, Any], job: Job) -> None:
    """No image in OpenNebula was revoked by its publisher"""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    caveats = "; ".join(refresh_revocations(job.site))
    revoked = revocations()
    if not revoked:
        pytest.skip(caveats or "no publisher is known that has revoked an image")
    frontend = Frontend.of(job.target.name, variables)
    connection = (frontend.endpoint, frontend.auth_file, frontend.ca_file)
    placeholders = " %s" * (len(connection) + len(revoked))
    result = host.run(f"python3 -c %s{placeholders}", IMAGE_USE_SCRIPT, *connection, *revoked)
    assert result.rc == 0, f"oned gives no answer: {result.stderr.strip()[-300:]}"
    images, left_out = json.loads(result.stdout)
    revoked_messages = [
        _revocation_message(image, revoked[image["sha256"]]) for image in images if image["ours"]
    ]
    # A user's clone has the SHA256 attribute, but users can also forge it: do not fail for those.
    copies = [
        f"the image {image['id']} of {image['owner']} may be a copy of a revoked one"
        for image in images
        if not image["ours"]
    ]
    caveats = "; ".join(filter(None, (caveats, *copies, *left_out)))
    footer = [f"There may be more: {caveats}"] if caveats else []
    assert not revoked_messages, "\n".join([*revoked_messages, *footer])
    if caveats:
        pytest.skip(f"no image is revoked as far as known: {caveats}")


def _revocation_message(image: Mapping[str, Any], reason: str) -> str:
    """Return a message that names a revoked image and its VMs, and says how to replace it."""
    name = image["name"]
    vm_ids = image["machines"]
    message = f"The image {name!r} was revoked: {reason}. "
    if vm_ids:
        listed_ids = " ".join(sorted(vm_ids, key=int)[:_MAX_LISTED_VMS])
        ellipsis = " …" if len(vm_ids) > _MAX_LISTED_VMS else ""
        message += f"{human_count(len(vm_ids), 'VM')} run from it: {listed_ids}{ellipsis}. "
    return (
        f"{message}If site.yml lists it, name another image there and deploy. Replace the VMs, and"
        f" remove the old image: sudo -u oneadmin oneimage delete {name!r}"
    )

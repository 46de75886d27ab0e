"""Whether a publisher has revoked images that the cloud uses."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.image.revocations import revocations
from b2ct.image.sharing.import_disks import refresh_revocations
from b2ct.node.packing import script
from b2ct.opennebula.frontend import Frontend, is_active
from b2ct.text.console import human_count
from b2ct.verify.job import Job

GROUPS = ("control",)
UNITS = ("opennebula",)
# No role replaces an image.
ROLES = ()
NOT_NEEDED = ("test_no_image_is_revoked",)

#: Prints the images whose SHA256 is among the arguments, each with the machines that run from it.
USED = script("oned_image_use")
_MOST_NUMBERS = 10


def test_no_image_is_revoked(host: Host, variables: Mapping[str, Any], job: Job) -> None:
    """No image in OpenNebula was revoked by its publisher"""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    unknown = "; ".join(refresh_revocations(job.site))
    revoked = revocations()
    if not revoked:
        pytest.skip(unknown or "no publisher is known that has revoked an image")
    front = Frontend.of(job.target.name, variables)
    where = (front.endpoint, front.auth_file, front.ca_file)
    words = " %s" * (len(where) + len(revoked))
    done = host.run(f"python3 -c %s{words}", USED, *where, *revoked)
    assert done.rc == 0, f"oned gives no answer: {done.stderr.strip()[-300:]}"
    images, left_out = json.loads(done.stdout)
    used = [_advice(one, revoked[one["sha256"]]) for one in images if one["ours"]]
    # A user's clone has the attribute, but users can also write it: it must not reject the site.
    copies = [
        f"the image {one['id']} of {one['owner']} may be a copy of a revoked one"
        for one in images
        if not one["ours"]
    ]
    unknown = "; ".join(filter(None, (unknown, *copies, *left_out)))
    footer = [f"There may be more: {unknown}"] if unknown else []
    assert not used, "\n".join([*used, *footer])
    if unknown:
        pytest.skip(f"no image is revoked as far as known: {unknown}")


def _advice(image: Mapping[str, Any], reason: str) -> str:
    name = image["name"]
    machines = image["machines"]
    told = f"The image {name!r} was revoked: {reason}. "
    if machines:
        numbers = " ".join(sorted(machines, key=int)[:_MOST_NUMBERS])
        more = " …" if len(machines) > _MOST_NUMBERS else ""
        told += f"{human_count(len(machines), 'VM')} run from it: {numbers}{more}. "
    return (
        f"{told}If site.yml lists it, name another image there and deploy. Replace the VMs, and"
        f" remove the old image: sudo -u oneadmin oneimage delete {name!r}"
    )

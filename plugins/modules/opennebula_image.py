#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_image``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_image
short_description: Manages an image in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes images, and waits until their data are in the datastore.
  - An image's datastore, source and format cannot be changed; the module then fails.
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.template
  - b2ct.cloud.opennebula.owned
  - b2ct.cloud.opennebula.waiting
options:
  datastore:
    description: Datastore of the image. Required for a new one.
    type: str
  type:
    description: Type of the image. By default that of oned.conf, normally C(os).
    type: str
    choices: [os, cdrom, datablock, kernel, ramdisk, context]
  path:
    description: File on the front-end, or URL, from which the data are copied.
    type: str
  size:
    description: Size in MB of a new empty image.
    type: int
  format:
    description: Format of a new empty image, such as C(qcow2).
    type: str
  persistent:
    description: Whether the image keeps the changes that a VM makes.
    type: bool
  existing:
    description: Fail unless the image is there already, and belongs to O(owner) if that is given.
    type: bool
    default: false
"""

EXAMPLES = r"""
- name: Create the image of the worker nodes
  b2ct.cloud.opennebula_image:
    name: worker
    datastore: images
    path: /var/tmp/worker.qcow2
    template:
      DEV_PREFIX: vd
    mode: '644'
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create image 'worker']
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success
  type: int
  sample: 100
"""

import time
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as texts
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    WAIT_OPTIONS,
    Step,
    run,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import Owned

_IMAGE_TYPES = ("os", "cdrom", "datablock", "kernel", "ramdisk", "context", "backup", "filesystem")
_LOCKED_STATES = (4, 9, 10)
_ERROR_STATE = 5


class Image(Owned):
    """An image."""

    noun = "image"
    error_state = _ERROR_STATE
    failure_hint = "correct the cause, remove the image with state: absent, and run this again"

    def settings(self, element: Element) -> dict[str, Any]:
        return {
            **super().settings(element),
            "type": _IMAGE_TYPES[number_of(element, "TYPE", 0)],
            "persistent": number_of(element, "PERSISTENT") == 1,
        }

    def requested_settings(self) -> dict[str, Any]:
        requested = super().requested_settings()
        for key in ("type", "persistent"):
            if self.params[key] is not None:
                requested[key] = self.params[key]
        return requested

    def validate_change(self, element: Element) -> None:
        """Refuse to change an image's datastore, path or format, and warn about a larger size.

        With ``existing``, the site only uses an image made elsewhere, so another owner is an error
        too.
        """
        owner = text_of(element, "UNAME")
        if self.params["existing"] and self.params["owner"] not in (None, owner):
            raise OneError(
                f"{self.label} belongs to {owner}, not to {self.params['owner']}",
                "correct its owner",
            )
        for key, tag in (("datastore", "DATASTORE"), ("path", "PATH")):
            current = text_of(element, tag)
            if self.params[key] and self.params[key] != current:
                raise OneError(
                    f"{self.label} has {key} {current!r}, which cannot be changed to"
                    f" {self.params[key]!r}",
                    "give the new one another name, or remove the old one first with state: absent",
                )
        if text_of(element, "PATH"):  # the source file determines format and size
            return
        stored_format = text_of(element, "FORMAT")
        size_mb = number_of(element, "SIZE")
        if self.params["format"] and stored_format.lower() != self.params["format"].lower():
            raise OneError(
                f"{self.label} has format {stored_format!r}, not {self.params['format']!r}: the"
                " driver of its datastore can decide that, and it never changes",
                "remove format, or give a new image another name or datastore",
            )
        # larger is fine: a VM may have resized a persistent image
        if size_mb < (self.params["size"] or 0):
            self.lookup.warn(f"{self.label} keeps its {size_mb} MB: size is only for a new image")

    def allocate_arguments(self) -> tuple[Any, ...]:
        """Return (template, datastore ID) for a new image. Refuse one marked ``existing``."""
        if self.params["existing"]:
            raise OneError(
                f"{self.label} has existing: true, but OpenNebula does not have it",
                "make it there and run this again; if it belongs to a user, name its owner",
            )
        if not self.params["datastore"]:
            raise OneError(f"{self.label} is new and has no datastore", "add datastore:")
        attributes = {
            "NAME": self.params["name"],
            **{
                key.upper(): self.params[key]
                for key in ("type", "path", "size", "format", "persistent")
                if self.params[key] is not None
            },
        }
        if "TYPE" in attributes:
            attributes["TYPE"] = attributes["TYPE"].upper()
        template_text = texts.compose({**self.requested_template(), **texts.normalised(attributes)})
        datastore_id = self.lookup.id_of("datastore", self.params["datastore"])
        return (template_text, datastore_id)

    def before_step(self, step: Step) -> None:
        """Before creating an image, wait until oned knows the datastore's capacity.

        oned refuses images for a new datastore until it has monitored it.
        """
        if step.method != "one.image.allocate":
            return
        # oned replies only after the datastore's driver has examined the source.
        self.client.timeout = max(self.client.timeout, self.params["wait_timeout"])
        # oned monitors each datastore every five minutes.
        deadline = time.monotonic() + min(self.params["wait_timeout"], 330)
        while time.monotonic() < deadline:
            datastore = self.client.info("one.datastore.info", step.arguments[1])
            if number_of(datastore, "TOTAL_MB", 0) > 0:
                return
            time.sleep(1)

    def steps_for_setting(self, key: str, before: Any, after: Any, object_id: int) -> list[Step]:  # noqa: ANN401
        if key == "type":
            description = f"change the type of {self.label} from {before} to {after}"
            return [Step(description, "one.image.chtype", (object_id, after.upper()))]
        if key == "persistent":
            description = f"make {self.label} {'' if after else 'not '}persistent"
            return [Step(description, "one.image.persistent", (object_id, after))]
        return super().steps_for_setting(key, before, after, object_id)

    def pending_reason(self, element: Element) -> str | None:
        if number_of(element, "STATE") in _LOCKED_STATES:
            return "its data are still being copied into the datastore"
        return None

    def check_deletion(self, element: Element) -> None:
        if number_of(element, "STATE") == _ERROR_STATE:
            raise OneError(
                f"{self.label} cannot be removed: {self.failed(element)}",
                "correct the cause and run this again",
            )


def main() -> None:
    """Run the module."""
    run(
        Image,
        {
            **WAIT_OPTIONS,
            "datastore": {"type": "str"},
            "type": {"type": "str", "choices": list(_IMAGE_TYPES[:6])},
            "path": {"type": "str"},
            "size": {"type": "int"},
            "format": {"type": "str"},
            "persistent": {"type": "bool"},
            "existing": {"type": "bool", "default": False},
        },
    )


if __name__ == "__main__":
    main()

#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_image``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_image
short_description: Manages an image in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes images, and waits until their data are in the datastore.
  - An image's datastore, source and format cannot be changed; the module then fails.
author:
  - The b2ct maintainers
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
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import WAITING, Step, run
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import Owned

_TYPES = ("os", "cdrom", "datablock", "kernel", "ramdisk", "context", "backup", "filesystem")
_LOCKED = (4, 9, 10)
_ERROR = 5


class Image(Owned):
    """An image."""

    noun = "image"
    error_state = _ERROR
    failure_hint = "correct the cause, remove the image with state: absent, and run this again"

    def settings(self, element: Element) -> dict[str, Any]:
        return {
            **super().settings(element),
            "type": _TYPES[number_of(element, "TYPE", 0)],
            "persistent": number_of(element, "PERSISTENT") == 1,
        }

    def requested(self) -> dict[str, Any]:
        requested = super().requested()
        for key in ("type", "persistent"):
            if self.params[key] is not None:
                requested[key] = self.params[key]
        return requested

    def refuse(self, element: Element) -> None:
        owner = text_of(element, "UNAME")
        if self.params["existing"] and self.params["owner"] not in (None, owner):
            raise OneError(
                f"{self.label} belongs to {owner}, not to {self.params['owner']}",
                "correct its owner",
            )
        for key, tag in (("datastore", "DATASTORE"), ("path", "PATH")):
            present = text_of(element, tag)
            if self.params[key] and self.params[key] != present:
                raise OneError(
                    f"{self.label} has {key} {present!r}, which cannot be changed to"
                    f" {self.params[key]!r}",
                    "give the new one another name, or remove the old one first with state: absent",
                )
        if text_of(element, "PATH"):  # its file decides format and size
            return
        stored = text_of(element, "FORMAT")
        size = number_of(element, "SIZE")
        if self.params["format"] and stored.lower() != self.params["format"].lower():
            raise OneError(
                f"{self.label} has format {stored!r}, not {self.params['format']!r}: the driver of"
                " its datastore can decide that, and it never changes",
                "remove format, or give a new image another name or datastore",
            )
        if size < (self.params["size"] or 0):  # a machine may have enlarged a persistent one
            self.directory.warn(f"{self.label} keeps its {size} MB: size is only for a new image")

    def allocation(self) -> tuple[Any, ...]:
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
        text = texts.compose({**self.requested_template(), **texts.normalised(attributes)})
        number = self.directory.number("datastore", self.params["datastore"])
        return (text, number)

    def before(self, step: Step) -> None:
        """Wait until oned has measured a new datastore: it refuses images before that."""
        if step.method != "one.image.allocate":
            return
        # oned measures each datastore every five minutes.
        deadline = time.monotonic() + min(self.params["wait_timeout"], 330)
        while time.monotonic() < deadline:
            store = self.client.info("one.datastore.info", step.arguments[1])
            if number_of(store, "TOTAL_MB", 0) > 0:
                return
            time.sleep(1)

    def change(self, key: str, before: Any, after: Any, number: int) -> list[Step]:  # noqa: ANN401
        if key == "type":
            words = f"change the type of {self.label} from {before} to {after}"
            return [Step(words, "one.image.chtype", (number, after.upper()))]
        if key == "persistent":
            words = f"make {self.label} {'' if after else 'not '}persistent"
            return [Step(words, "one.image.persistent", (number, after))]
        return super().change(key, before, after, number)

    def pending(self, element: Element) -> str | None:
        if number_of(element, "STATE") in _LOCKED:
            return "its data are still being copied into the datastore"
        return None

    def still_there(self, element: Element) -> None:
        if number_of(element, "STATE") == _ERROR:
            raise OneError(
                f"{self.label} cannot be removed: {self.failed(element)}",
                "correct the cause and run this again",
            )


def main() -> None:
    """Run the module."""
    run(
        Image,
        {
            **WAITING,
            "datastore": {"type": "str"},
            "type": {"type": "str", "choices": list(_TYPES[:6])},
            "path": {"type": "str"},
            "size": {"type": "int"},
            "format": {"type": "str"},
            "persistent": {"type": "bool"},
            "existing": {"type": "bool", "default": False},
        },
    )


if __name__ == "__main__":
    main()

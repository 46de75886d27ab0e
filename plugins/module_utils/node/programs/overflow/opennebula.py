"""Remote workers in another OpenNebula. A VM's name contains the site's mark and the token."""

import re
from base64 import b64encode
from xml.etree.ElementTree import Element

from ... import vms as vm
from ...client import Client, OneError, RefusedError
from ...ownership import find_owned
from ...pools import read_pool
from ...user_text import merged_vector, number_of, text_of, write_template
from .cloud import (
    API_TIMEOUT_S,
    VM_OFF,
    VM_PENDING,
    VM_RUNNING,
    CloudFullError,
    ListedVm,
    NotStartedError,
    RemoteCloud,
)

_ADMIN = "oneadmin"
#: READY and USED (include/Image.h).
_USABLE_IMAGE_STATES = (1, 2)


def _fail_on_unreadable(_vm_id: int, message: str) -> None:
    """Raise an error for an unreadable VM, because a partial list must not be used."""
    raise OneError(message)


def _worker_state(worker: vm.Vm) -> str:
    """Map OpenNebula's VM state to the scaler's: pending, running or off."""
    if worker.state in (vm.PENDING, vm.HOLD):
        return VM_PENDING
    is_off = worker.state in (vm.STOPPED, vm.SUSPENDED, vm.POWEROFF, vm.UNDEPLOYED)
    return VM_OFF if is_off or worker.lcm in vm.FAILURES else VM_RUNNING


class OpenNebula(RemoteCloud):
    """A remote OpenNebula cloud, used as an ordinary user."""

    _oned: "Client | None" = None

    @property
    def oned(self) -> Client:
        """The client of the remote oned, created on first use."""
        if self._oned is None:
            settings = self.settings
            self._oned = Client(
                settings["endpoint"], "vault_cloud_passwords", timeout=API_TIMEOUT_S,
                login=f"{settings['user']}:{settings['password']}", authority=settings["authority"],
            )  # fmt: skip
        return self._oned

    def list_vms(self) -> "list[ListedVm]":
        """Return the site's workers in this cloud that are not terminating.

        They are the user's own VMs named MARK-TOKEN: the site's label, and the token of their
        launch.
        """
        pattern = re.escape(self.mark) + "-([0-9a-f]{32})"
        pool = vm.read_vms(self.oned, _fail_on_unreadable, extended=False, owner=vm.MINE)
        with_matches = ((worker, re.fullmatch(pattern, worker.name)) for worker in pool)
        return [
            ListedVm(str(worker.vm_id), match[1], _worker_state(worker))
            for worker, match in with_matches
            if match and worker.lcm not in vm.ENDING
        ]

    def _pool(self, kind: str, owner: int = vm.ALL) -> "list[Element]":
        return list(read_pool(self.oned.info, f"one.{kind}pool.info", lambda *_: None, owner))

    def _find(self, kind: str, name: str) -> Element:
        """Return the template or image of this name that the user or oneadmin owns.

        Any other user could share an object of that name, and so obtain the batch queue's key.
        """
        element = find_owned(self._pool(kind), name, self.oned.user, _ADMIN)
        if element is None:
            raise NotStartedError(f"{self.oned.user} may use no {kind} {name!r} there")
        return element

    def sent_images(self) -> "list[Element]":
        """Return the images from `b2ct workers send-image`, the newest first."""
        pattern = re.escape(self.mark) + "-[0-9a-f]{12}"
        own_images = self._pool("image", vm.MINE)
        matching = (image for image in own_images if re.fullmatch(pattern, text_of(image, "NAME")))
        return sorted(matching, key=lambda image: -number_of(image, "ID"))

    def _worker_image(self) -> Element:
        """Return the configured image, or else the newest usable image that the site sent."""
        if self.settings["image"]:
            image = self._find("image", self.settings["image"])
            if number_of(image, "STATE") not in _USABLE_IMAGE_STATES:
                raise NotStartedError(f"the image {self.settings['image']!r} is not ready")
            return image
        for image in self.sent_images():
            if number_of(image, "STATE") in _USABLE_IMAGE_STATES:
                return image
        raise NotStartedError("it has no image for the workers; run: b2ct workers send-image")

    def check(self) -> None:
        """Check that the template and a usable image exist."""
        self._find("template", self.settings["type"])
        self._worker_image()

    def start(self, token: str, user_data: bytes) -> None:
        """Launch a VM from the remote operator's template, with the site's image."""
        template = self._find("template", self.settings["type"])
        image = self._worker_image()
        context = {
            "NETWORK": "YES",
            "USERDATA_ENCODING": "base64",
            "USERDATA": b64encode(user_data).decode(),
        }
        # Schedule a termination, because only a b2ct site removes a VM that has powered off.
        expiry_action = {
            "ACTION": "terminate-hard",
            "TIME": f"+{self.settings['lifetime_hours'] * 3600}",
        }
        vectors = [
            *vm.disks_with_image(template, image),
            merged_vector("CONTEXT", template.find("TEMPLATE/CONTEXT"), context, "USER_DATA"),
            *template.findall("TEMPLATE/SCHED_ACTION"),
            merged_vector("SCHED_ACTION", None, expiry_action),
        ]
        text = write_template({vm.EPHEMERAL: "YES"}, *vectors)
        name = f"{self.mark}-{token}"
        template_id = number_of(template, "ID")
        try:
            self.oned.call("one.template.instantiate", template_id, name, False, text, False)
        except RefusedError as error:
            is_full = re.search("quota|lease", error.reason, re.IGNORECASE)
            raise (CloudFullError if is_full else NotStartedError)(error.reason) from None

    def remove(self, vm_id: str) -> None:
        """Terminate a VM. OpenNebula refuses that while the VM boots."""
        self.oned.call("one.vm.action", "terminate-hard", int(vm_id))

"""An account of the scenario first_cloud that calls oned from outside, through nginx."""

from __future__ import annotations

import secrets
from xml.etree.ElementTree import Element

import pytest

from b2ct.shared.node.client import Client, RefusedError
from b2ct.shared.node.vms import ACTIVE, ALL, FAILURES, MINE, NOT_DONE, POWEROFF, RUNNING
from tests.opennebula.cloud_user import Guest
from tests.opennebula.first_site import FOLDER, FRONTEND_IP
from tests.support.waiting import until

#: A harmless value. The tests look for it where a user's input must not arrive.
MARKER = "b2ct-marker"
#: A file with the marker on each node. Like every VM's disk, it belongs to oneadmin.
MARKER_FILE = f"/var/tmp/{MARKER}"
#: The tests' own web server. site.yml names only its folder ``named`` as a source of images.
SERVER = "10.89.0.5"
SERVED_FOLDER = "/srv/images"
NAMED_URL = f"http://{SERVER}:8080/named"
#: site.yml names this source too, but nobody trusts its certificate.
UNTRUSTED_URL = f"https://{SERVER}:8443/named"
IMAGES_DS = 1
FILES_DS = 2
IMAGE_READY = "1"
IMAGE_LOCKED = "4"
GUARD_REFUSAL = "Refused by b2ct-guard"


def unique(name: str) -> str:
    """Return a name that no earlier run has used."""
    return f"{name}-{secrets.token_hex(3)}"


class Tenant(Client):
    """A client with one account's password."""

    def __init__(self, name: str, password: str = "") -> None:
        self.password = password or f"password-of-{name}"
        super().__init__(
            f"https://{FRONTEND_IP}/RPC2",
            ca_file=str(FOLDER / "ca.pem"),
            timeout=300,
            login=f"{name}:{self.password}",
        )

    def id_of(self, kind: str, name: str) -> int:
        """Return the ID of an object that this account can see."""
        selection = () if kind == "datastore" else (ALL, -1, -1)
        pool = self.info(f"one.{kind}pool.info", *selection)
        return int(pool.findtext(f"*[NAME='{name}']/ID"))

    def refusal(self, method: str, *arguments: object) -> str:
        """Return the message with which a call is refused; fail if it succeeds."""
        with pytest.raises(RefusedError) as refused:
            self.call(method, *arguments)
        return refused.value.reason

    def assert_guard_refuses(self, name: str, method: str, *arguments: object) -> None:
        """Assert that the guard refuses a call, with a message that has this key or method."""
        message = self.refusal(method, *arguments)
        assert GUARD_REFUSAL in message and name.lower() in message.lower(), message

    def instantiate(self, extra: str = "", *, hold: bool = False) -> int:
        """Create a VM from the template ``small``, and return its ID."""
        template_id = self.id_of("template", "small")
        return self.call("one.template.instantiate", template_id, unique("vm"), hold, extra, False)

    def vm(self, vm_id: int) -> Element:
        return self.info("one.vm.info", vm_id)

    def vm_ids(self) -> list[int]:
        """Return the IDs of this account's own VMs."""
        pool = self.info("one.vmpool.info", MINE, -1, -1, NOT_DONE)
        return [int(vm.findtext("ID")) for vm in pool]

    def wait_for_vm(self, vm_id: int, state: int = ACTIVE) -> None:
        """Wait until a VM runs, or has another state; fail if one of its operations fails."""

        def has_state() -> bool:
            vm = self.vm(vm_id)
            step = int(vm.findtext("LCM_STATE"))
            error = vm.findtext("USER_TEMPLATE/ERROR")
            assert step not in FAILURES and not error, error
            return int(vm.findtext("STATE")) == state and step in (0, RUNNING)

        until(f"VM {vm_id} has the state {state}", has_state, pause_s=1)

    def wait_for_guest(self, vm_id: int) -> Guest:
        """Return a VM's guest, once it accepts logins."""
        self.wait_for_vm(vm_id)
        guest = Guest(vm_id)
        guest.wait_for_ssh()
        return guest

    def power_off(self, vm_id: int) -> None:
        self.call("one.vm.action", "poweroff-hard", vm_id)
        self.wait_for_vm(vm_id, POWEROFF)

    def resume(self, vm_id: int) -> None:
        self.call("one.vm.action", "resume", vm_id)
        self.wait_for_guest(vm_id)

    def host_of(self, vm_id: int) -> str:
        """Return the name of the container in which a VM runs."""
        return self.vm(vm_id).findtext("HISTORY_RECORDS/HISTORY[last()]/HOSTNAME").partition(".")[0]

    def settled_image(self, image_id: int) -> Element:
        """Return an image once its driver has finished."""

        def image() -> Element:
            return self.info("one.image.info", image_id)

        until("the driver ends", lambda: image().findtext("STATE") != IMAGE_LOCKED, pause_s=1)
        return image()

    def new_image(self, attributes: str, datastore_id: int = IMAGES_DS) -> Element:
        """Create an image, and return it once its driver has finished."""
        template = f"NAME={unique('image')}\n{attributes}"
        return self.settled_image(self.call("one.image.allocate", template, datastore_id, False))

    def import_error(self, path: str) -> str:
        """Import an image; return why that fails, or "" if the image is ready."""
        try:
            image = self.new_image(f'TYPE=OS\nPATH="{path}"')
        except RefusedError as refusal:
            return refusal.reason
        self.call("one.image.delete", int(image.findtext("ID")), False)
        if image.findtext("STATE") == IMAGE_READY:
            return ""
        return image.findtext("TEMPLATE/ERROR")

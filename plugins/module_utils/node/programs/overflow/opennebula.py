"""Workers in another OpenNebula. A machine's name has the mark and the token."""

import re
from base64 import b64encode
from xml.etree.ElementTree import Element

from ... import vms as vm
from ...client import Client, OneError, RefusedError
from ...ownership import find_own
from ...pools import read_pool
from ...user_text import merged_vector, number_of, text_of, write_template
from .cloud import ANSWER_S, IS_OFF, RUNS, WAITS, Cloud, Found, FullError, NotStartedError

_ADMIN = "oneadmin"
#: READY and USED (include/Image.h).
_USABLE = (1, 2)


def _unreadable(_number: int, sentence: str) -> None:
    raise OneError(sentence)


def _state(machine: vm.Machine) -> str:
    if machine.state in (vm.PENDING, vm.HOLD):
        return WAITS
    is_off = machine.state in (vm.STOPPED, vm.SUSPENDED, vm.POWEROFF, vm.UNDEPLOYED)
    return IS_OFF if is_off or machine.lcm in vm.FAILURES else RUNS


class OpenNebula(Cloud):
    """An ordinary user of another OpenNebula."""

    _oned: "Client | None" = None

    @property
    def oned(self) -> Client:
        """Its client."""
        if self._oned is None:
            given = self.settings
            self._oned = Client(
                given["endpoint"], "vault_cloud_passwords", timeout=ANSWER_S,
                login=f"{given['user']}:{given['password']}", authority=given["authority"],
            )  # fmt: skip
        return self._oned

    def machines(self) -> "list[Found]":
        """Return the user's own machines with the mark."""
        pattern = re.escape(self.mark) + "-([0-9a-f]{32})"
        pool = vm.read_machines(self.oned, _unreadable, extended=False, owner=vm.MINE)
        named = ((one, re.fullmatch(pattern, one.name)) for one in pool)
        return [
            Found(str(one.number), match[1], _state(one))
            for one, match in named
            if match and one.lcm not in vm.ENDING
        ]

    def _pool(self, kind: str, owner: int = vm.ALL) -> "list[Element]":
        return list(read_pool(self.oned.info, f"one.{kind}pool.info", lambda *_: None, owner))

    def _find(self, kind: str, name: str) -> Element:
        """Any other user there could share one of this name, and so get the key of the queue."""
        found = find_own(self._pool(kind), name, self.oned.user, _ADMIN)
        if found is None:
            raise NotStartedError(f"{self.oned.user} may use no {kind} {name!r} there")
        return found

    def sent_images(self) -> "list[Element]":
        """Return the images from `b2ct workers send-image`, the newest first."""
        pattern = re.escape(self.mark) + "-[0-9a-f]{12}"
        own = self._pool("image", vm.MINE)
        found = (one for one in own if re.fullmatch(pattern, text_of(one, "NAME")))
        return sorted(found, key=lambda one: -number_of(one, "ID"))

    def _image(self) -> Element:
        if self.settings["image"]:
            image = self._find("image", self.settings["image"])
            if number_of(image, "STATE") not in _USABLE:
                raise NotStartedError(f"the image {self.settings['image']!r} is not ready")
            return image
        for image in self.sent_images():
            if number_of(image, "STATE") in _USABLE:
                return image
        raise NotStartedError("it has no image for the workers; run: b2ct workers send-image")

    def check(self) -> None:
        """Look for template and image."""
        self._find("template", self.settings["type"])
        self._image()

    def start(self, token: str, user_data: bytes) -> None:
        """Start a machine from the operator's template, with the site's image."""
        template = self._find("template", self.settings["type"])
        image = self._image()
        context = {
            "NETWORK": "YES",
            "USERDATA_ENCODING": "base64",
            "USERDATA": b64encode(user_data).decode(),
        }
        # Only a site of b2ct removes a machine that is off.
        end = {"ACTION": "terminate-hard", "TIME": f"+{self.settings['lifetime_hours'] * 3600}"}
        vectors = [
            *vm.disks_with(template, image),
            merged_vector("CONTEXT", template.find("TEMPLATE/CONTEXT"), context, "USER_DATA"),
            *template.findall("TEMPLATE/SCHED_ACTION"),
            merged_vector("SCHED_ACTION", None, end),
        ]
        text = write_template({vm.EPHEMERAL: "YES"}, *vectors)
        name = f"{self.mark}-{token}"
        number = number_of(template, "ID")
        try:
            self.oned.call("one.template.instantiate", number, name, False, text, False)
        except RefusedError as error:
            is_full = re.search("quota|lease", error.reason, re.IGNORECASE)
            raise (FullError if is_full else NotStartedError)(error.reason) from None

    def remove(self, ident: str) -> None:
        """Terminate a machine. OpenNebula refuses that while it boots."""
        self.oned.call("one.vm.action", "terminate-hard", int(ident))

"""Which cards have passed the check. It is a document of oneadmin, which no user can write."""

import base64
import json

from ...client import Client, OneError
from ...pools import FORMAT, JAIL_TYPE, read_documents, refuse_newer
from ...user_text import number_of, text_of, write_template


class Record:
    """``passed`` has, by ``CARD ADDRESS``, the time at which its machine was last seen running.

    ``bridges`` are those whose machines from before the jail have been taken in. The ``former``
    ones are no longer jailed, but a hypervisor may still have their cards among the shut ones.
    ``networks`` are the IDs of all that have ever been jailed.
    """

    def __init__(self, oned: Client) -> None:
        self._oned = oned
        documents = sorted(read_documents(oned.info, JAIL_TYPE), key=lambda it: number_of(it, "ID"))
        self._number = number_of(documents[0], "ID") if documents else None
        self.bridges: list[str] = []  # novermin
        self.former: list[str] = []  # novermin
        self.networks: list[int] = []  # novermin
        self.passed: dict[str, int] = {}  # novermin
        if documents:
            try:
                stored = json.loads(base64.b64decode(text_of(documents[0], "TEMPLATE/RECORD")))
                refuse_newer(stored.get("format", FORMAT), "the quarantine record")
                self.bridges, self.former = list(stored["bridges"]), list(stored["former"])
                self.networks = list(stored.get("networks", ()))
                self.passed = {key: int(seen) for key, seen in stored["passed"].items()}
            except (ValueError, LookupError, TypeError, AttributeError):
                raise OneError(
                    f"the quarantine record, document {self._number}, is damaged"
                ) from None
        self._stored = self._text()

    def _text(self) -> str:
        record = {key: getattr(self, key) for key in ("bridges", "former", "networks", "passed")}
        record["format"] = FORMAT
        encoded = base64.b64encode(json.dumps(record, sort_keys=True).encode()).decode()
        return write_template({"NAME": "b2ct-jail", "RECORD": encoded})

    def save(self) -> None:
        """Store it, if it has changed."""
        if self._text() == self._stored:
            return
        if self._number is None:
            self._number = self._oned.call("one.document.allocate", self._text(), JAIL_TYPE)
            self._oned.call("one.document.chmod", self._number, 1, 1, *[0] * 7)
        else:
            self._oned.call("one.document.update", self._number, self._text(), 0)
        self._stored = self._text()

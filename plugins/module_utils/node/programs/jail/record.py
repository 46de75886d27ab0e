"""Records which NICs have passed the check, in a document of oneadmin that no user can write."""

import base64
import json

from ...client import Client, OneError
from ...pools import FORMAT, JAIL_TYPE, read_documents, refuse_newer
from ...user_text import number_of, text_of, write_template


class QuarantineRecord:
    """The persistent state of the quarantine, loaded from and saved to oned.

    ``passed`` maps ``NIC ADDRESS`` to the time when the NIC's VM was last seen running. ``bridges``
    are the quarantined bridges, whose earlier VMs have been accepted as passed. ``former`` bridges
    are no longer quarantined, but a hypervisor may still block their NICs. ``networks`` are the IDs
    of all networks that were ever quarantined.
    """

    def __init__(self, oned: Client) -> None:
        self._oned = oned
        documents = sorted(
            read_documents(oned.info, JAIL_TYPE), key=lambda document: number_of(document, "ID")
        )
        self._document_id = number_of(documents[0], "ID") if documents else None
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
                self.passed = {key: int(seen_at) for key, seen_at in stored["passed"].items()}
            except (ValueError, LookupError, TypeError, AttributeError):
                raise OneError(
                    f"the quarantine record, document {self._document_id}, is damaged"
                ) from None
        self._stored_text = self._serialize()

    def _serialize(self) -> str:
        """Return the record as the template of its document."""
        record = {key: getattr(self, key) for key in ("bridges", "former", "networks", "passed")}
        record["format"] = FORMAT
        encoded = base64.b64encode(json.dumps(record, sort_keys=True).encode()).decode()
        return write_template({"NAME": "b2ct-jail", "RECORD": encoded})

    def save(self) -> None:
        """Write the record to oned, if it has changed."""
        if self._serialize() == self._stored_text:
            return
        if self._document_id is None:
            self._document_id = self._oned.call(
                "one.document.allocate", self._serialize(), JAIL_TYPE
            )
            self._oned.call("one.document.chmod", self._document_id, 1, 1, *[0] * 7)
        else:
            self._oned.call("one.document.update", self._document_id, self._serialize(), 0)
        self._stored_text = self._serialize()

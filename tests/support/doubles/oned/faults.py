"""Faults that a test can inject into calls to the fake oned."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass
class Fault:
    """A fault injected into calls of an XML-RPC method.

    ``kind`` is ``refuse`` (answer with ``code`` and ``words``), ``drop-before`` (close the
    connection without running the call), ``drop-after`` (run the call, then close the connection
    without answering), ``silence`` (no answer for ``seconds``), ``garbage`` (an answer that is not
    XML-RPC), ``bomb`` (an answer that declares XML entities) or ``502`` (like a proxy whose oned is
    down).
    """

    method: str
    kind: str
    times: int = 1
    code: int = 0x2000
    words: str = "it does not want to"
    seconds: float = 2.0
    #: Number of calls of the method that succeed before the fault triggers.
    after: int = 0

    def triggers(self, method: str) -> bool:
        """Return whether the fault applies to this call, and count the call.

        The first ``after`` calls of the method pass, and the next ``times`` calls trigger the
        fault.
        """
        if method != self.method or self.times <= 0:
            return False
        if self.after > 0:
            self.after -= 1
            return False
        self.times -= 1
        return True

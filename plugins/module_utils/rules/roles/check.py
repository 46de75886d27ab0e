"""The state of one check: a host's variables, and what is wrong with them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Protocol

from ...suggest import did_you_mean
from ..finding import Finding, Severity, ValuePath, repeated
from .shapes import Form, read


class Host(Protocol):
    """The host on which a role is about to run."""

    name: str
    #: All hosts of the inventory, each with its address if that is known, or else "".
    inventory: Mapping[str, str]
    #: Whether the inventory is a site.yml, whose faults must not stop a deployment.
    has_site_file: bool

    def variable(self, name: str, host: str = "") -> object:
        """Return a variable of this host, or of another one.

        :raises LookupError: it is not set, or cannot be evaluated.
        """


class Check:
    """Reads a role's variables, and collects the findings.

    ``check[name]`` is the valid part of a variable. Another role's variable may be set where this
    role cannot see it, so a rule that needs one applies only if that is not empty.
    """

    def __init__(self, host: Host, own_names: Iterable[str], forms: Mapping[str, Form]) -> None:
        self.host = host
        self._forms = forms
        self._findings: list[Finding] = []
        self._values = {name: self._read(name, self._findings) for name in own_names}
        self._malformed = {finding.path for finding in self._findings}

    def __getitem__(self, name: str) -> Any:  # noqa: ANN401 - the variable's form decides
        if name not in self._values:
            self._values[name] = self._read(name, [])
        return self._values[name]

    def _read(self, name: str, findings: list[Finding]) -> Any:  # noqa: ANN401 - the same
        try:
            value = self.host.variable(name)
        except LookupError:
            hint = "define the variables that it uses, and give the vault password"
            findings.append(Finding((name,), "cannot be evaluated", hint))
            return read(self._forms[name], None, (), [])
        return read(self._forms[name], value, (name,), findings)

    def add(self, path: ValuePath, findings: Iterable[Finding]) -> None:
        """Report what a rule has found at ``path``, unless that value's form is already refused."""
        tolerated = {Severity.NOTE, Severity.FAULT} if self.host.has_site_file else {Severity.NOTE}
        for finding in findings:
            full_path = (*path, *finding.path)
            if finding.severity not in tolerated and self.is_well_formed(*full_path):
                self._findings.append(finding._replace(path=full_path))

    def refuse(self, path: ValuePath, message: str, hint: str) -> None:
        """Report one wrong value."""
        self.add(path, [Finding((), message, hint)])

    def is_well_formed(self, *path: str | int) -> bool:
        """Return whether the form of a value, and of those that contain it, was accepted."""
        return not any(path[: length + 1] in self._malformed for length in range(len(path)))

    def distinct(self, name: str, key: str) -> None:
        """Report the entries of a list that repeat an earlier entry's value of ``key``."""
        for finding in repeated([entry[key] for entry in self[name]], "give each its own"):
            self.refuse((name, *finding.path, key), finding.message, finding.hint)

    def known_host(self, path: ValuePath, name: str | None) -> None:
        """Report a name that is not in the inventory."""
        if name and name not in self.host.inventory:
            hint = did_you_mean(name, self.host.inventory) or "add it to the inventory"
            self.refuse(path, f"the inventory has no host {name!r}", hint)

    def includes_this_host(self, variable: str, names: Sequence[str | None]) -> None:
        """Report a list of members that lacks the host on which the role runs."""
        if self.host.name not in names and None not in names:
            hint = "add it, or run the role only on these hosts"
            self.refuse((variable,), f"lacks this host, {self.host.name}", hint)

    def lines(self) -> list[str]:
        """Return the findings as text, sorted by variable."""
        findings = sorted(self._findings, key=lambda finding: str(finding.path[0]))
        return list(dict.fromkeys(map(_line, findings)))


def _line(finding: Finding) -> str:
    steps = (f"[{step}]" if isinstance(step, int) else f".{step}" for step in finding.path)
    text = f"{''.join(steps)[1:]}: {finding.message}"
    return f"{text}; {finding.hint}" if finding.hint else text

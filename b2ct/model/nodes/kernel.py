"""Kernel settings of ``hardware`` and ``nodes``: arguments, serial console, PCI passthrough."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Annotated, Any, Final

from pydantic import AfterValidator, BeforeValidator, Field

from b2ct.model.marks import AmbiguousSpelling
from b2ct.model.types import Model, matching

_SERIAL_PATTERN: Final = r"ttyS[0-9](?:,[0-9]{4,6}(?:[noe][78]r?)?)?"
SerialConsole = Annotated[
    str, matching(f"^{_SERIAL_PATTERN}$", "a serial console such as ttyS0 or ttyS1,115200n8")
]
#: Excludes the characters that are special to a shell, to GRUB, or to the sed with which grubby
#: edits its files.
_ARGUMENT_PATTERN: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*(?:=[A-Za-z0-9_.,:=/@+-]*)?")
#: Patterns of the arguments that site.yml must not set, each with the reason and remedy.
_REFUSED_ARGUMENTS: Final = {
    r"console": "has a setting of its own; write serial_console: ttyS1,115200n8 beside this list",
    r"root|rootfstype|ro|rw|init|initrd|boot|BOOT_IMAGE|rd\.(lvm|md|luks)(\..*)?": (
        "would change how the node finds its system; remove it"
    ),
    r"net\.ifnames(\.prefix)?|net\.naming.scheme|biosdevname": (
        "would rename the NICs after their configuration is written; remove it, and give"
        " the NICs your own names under macs"
    ),
    r"(inst|b2ct)\..*|ks": "is for an installer, and these arguments are for the installed system;"
    " remove it",
}
#: AMD's IOMMU is on by default, and ignores the first argument. The second disables address
#: translation for the devices that the host itself uses.
IOMMU_ARGUMENTS: Final = ("intel_iommu=on", "iommu=pt")
#: The kernel accepts 2047 characters, and the distribution needs some of them.
_MAX_ARGUMENTS_LENGTH: Final = 1500
_COMMA_SPELLING: Final = AmbiguousSpelling(
    r"(?:.* )?(\S+,) .*",
    r"the comma of \1 goes to the kernel as a part of the value",
    "put only blanks between the arguments",
)


def argument_name(argument: str) -> str:
    """Return the name of a kernel argument: the part before the equals sign."""
    return argument.partition("=")[0]


def _validate_argument(text: str) -> str:
    """Validate one kernel argument, and refuse those that b2ct must control.

    A bare number is usually the rest of an argument like ``a=1,2``, which YAML has split at the
    comma.
    """
    if not _ARGUMENT_PATTERN.fullmatch(text):
        raise ValueError(
            f"{text!r} is not one kernel argument; write NAME or NAME=VALUE in each entry, with"
            " letters, digits and _.,:=/@+- only"
        )
    if text.isdigit():
        raise ValueError(f'{text} has no name; put an argument with a comma in quotes: "a=1,2"')
    for pattern, reason in _REFUSED_ARGUMENTS.items():
        if re.fullmatch(pattern, argument_name(text)):
            raise ValueError(f"{argument_name(text)} {reason}")
    return text


def _split_if_text(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    """Split a string of kernel arguments into a list; leave other values unchanged."""
    return value.split() if isinstance(value, str) else value


def _validate_length(arguments: tuple[str, ...]) -> tuple[str, ...]:
    """Refuse kernel arguments that together are too long for the command line."""
    if (length := len(" ".join(arguments))) > _MAX_ARGUMENTS_LENGTH:
        raise ValueError(f"these are {length} characters; the limit is {_MAX_ARGUMENTS_LENGTH}")
    return arguments


def _validate_pci_id(text: str) -> str:
    """Validate a PCI ID in the form ``vendor:device``, and return it in lower case."""
    if not re.fullmatch(r"[0-9a-fA-F]{4}:[0-9a-fA-F]{4}", text):
        raise ValueError(
            f"{text!r} is not the ID of a model of PCI devices; write vendor and device as"
            ' lspci -nn shows them in the last brackets, such as "10de:20b5"'
        )
    return text.lower()


class KernelSettings(Model):
    """The keys. Each one that a node has replaces that of its hardware."""

    kernel_arguments: Annotated[
        tuple[Annotated[str, AfterValidator(_validate_argument)], ...],
        BeforeValidator(_split_if_text, json_schema_input_type=tuple[str, ...] | str),
        AfterValidator(_validate_length),
        _COMMA_SPELLING,
    ] = Field((), description="Additional arguments for the installed kernel, as a list or string")
    serial_console: (
        Annotated[
            str,
            matching(
                f"^(?:none|{_SERIAL_PATTERN})$", "a serial console such as ttyS1,115200n8, or none"
            ),
        ]
        | None
    ) = Field(None, description="Serial console that overrides install.serial_console, or none")
    passthrough: tuple[Annotated[str, AfterValidator(_validate_pci_id)], ...] = Field(
        (), description="PCI devices to pass through to VMs, as vendor:device"
    )


@dataclass(frozen=True)
class ResolvedKernel:
    """A node's effective kernel settings. If ``console`` is None, the site's applies."""

    own_arguments: tuple[str, ...] = ()
    console: str | None = None
    passthrough: tuple[str, ...] = ()

    @classmethod
    def of(
        cls, hardware: KernelSettings | None, node: KernelSettings, *, hypervisor: bool
    ) -> ResolvedKernel:
        """Merge a node's kernel settings with its profile's; passthrough needs a hypervisor."""

        def source_of(key: str) -> KernelSettings:
            """Return the node if it sets ``key`` itself, or else its hardware profile."""
            return node if key in node.model_fields_set else hardware or node

        arguments = source_of("kernel_arguments").kernel_arguments
        console = node.serial_console or (hardware or node).serial_console
        pci_ids = source_of("passthrough").passthrough if hypervisor else ()
        return cls(arguments, console, tuple(dict.fromkeys(pci_ids)))

    def serial(self, site_console: str | None) -> str | None:
        """Return the node's serial console, by default the site's; None if it has none."""
        return None if self.console == "none" else self.console or site_console

    @property
    def arguments(self) -> tuple[str, ...]:
        """All kernel arguments for these settings: consoles, IOMMU, and the node's own.

        The IOMMU arguments are added only for PCI passthrough, and only if the node does not set
        them itself. The console ``none`` gives just ``console=tty0``.
        """
        own_names = set(map(argument_name, self.own_arguments))
        iommu = [
            argument
            for argument in IOMMU_ARGUMENTS
            if self.passthrough and argument_name(argument) not in own_names
        ]
        consoles: tuple[str, ...] = ()
        if self.console:
            consoles = console_arguments(self.serial(None)) or ("console=tty0",)
        return (*consoles, *iommu, *self.own_arguments)


def console_arguments(serial: str | None) -> tuple[str, ...]:
    """Return the ``console=`` arguments for the screen and a serial console, if any.

    The serial console comes last, so that it gets a login prompt.
    """
    return ("console=tty0", f"console={serial}") if serial else ()

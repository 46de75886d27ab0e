"""Keys of ``hardware`` and ``nodes`` for the kernel: its arguments, console and PCI devices."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Annotated, Any, Final

from pydantic import AfterValidator, BeforeValidator, Field

from b2ct.model.marks import Doubt
from b2ct.model.types import Model, matching

_SERIAL: Final = r"ttyS[0-9](?:,[0-9]{4,6}(?:[noe][78]r?)?)?"
SerialConsole = Annotated[
    str, matching(f"^{_SERIAL}$", "a serial console such as ttyS0 or ttyS1,115200n8")
]
#: Without what has a meaning for a shell, GRUB, or the sed with which grubby edits its files.
_ARGUMENT: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*(?:=[A-Za-z0-9_.,:=/@+-]*)?")
#: Arguments that b2ct must not replace, and what to do instead.
_REFUSED: Final = {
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
#: AMD's IOMMU is on by default, and ignores the first. The second spares the node's own devices
#: the translation of addresses.
IOMMU: Final = ("intel_iommu=on", "iommu=pt")
#: The kernel takes 2047 characters; the distribution needs some of them.
_LONGEST: Final = 1500
_COMMA: Final = Doubt(
    r"(?:.* )?(\S+,) .*",
    r"the comma of \1 goes to the kernel as a part of the value",
    "put only blanks between the arguments",
)


def argument_name(argument: str) -> str:
    """Return what stands before the equals sign."""
    return argument.partition("=")[0]


def _argument(text: str) -> str:
    if not _ARGUMENT.fullmatch(text):
        raise ValueError(
            f"{text!r} is not one kernel argument; write NAME or NAME=VALUE in each entry, with"
            " letters, digits and _.,:=/@+- only"
        )
    if text.isdigit():
        raise ValueError(f'{text} has no name; put an argument with a comma in quotes: "a=1,2"')
    for pattern, why in _REFUSED.items():
        if re.fullmatch(pattern, argument_name(text)):
            raise ValueError(f"{argument_name(text)} {why}")
    return text


def _words(value: Any) -> Any:  # noqa: ANN401 - raw YAML value
    return value.split() if isinstance(value, str) else value


def _short(arguments: tuple[str, ...]) -> tuple[str, ...]:
    if (length := len(" ".join(arguments))) > _LONGEST:
        raise ValueError(f"these are {length} characters; the limit is {_LONGEST}")
    return arguments


def _device(text: str) -> str:
    if not re.fullmatch(r"[0-9a-fA-F]{4}:[0-9a-fA-F]{4}", text):
        raise ValueError(
            f"{text!r} is not the ID of a model of PCI devices; write vendor and device as"
            ' lspci -nn shows them in the last brackets, such as "10de:20b5"'
        )
    return text.lower()


class KernelKeys(Model):
    """The keys. Each one that a node has replaces that of its hardware."""

    kernel_arguments: Annotated[
        tuple[Annotated[str, AfterValidator(_argument)], ...],
        BeforeValidator(_words, json_schema_input_type=tuple[str, ...] | str),
        AfterValidator(_short),
        _COMMA,
    ] = Field((), description="Additional arguments for the installed kernel, as a list or string")
    serial_console: (
        Annotated[
            str,
            matching(f"^(?:none|{_SERIAL})$", "a serial console such as ttyS1,115200n8, or none"),
        ]
        | None
    ) = Field(None, description="Serial console that overrides install.serial_console, or none")
    passthrough: tuple[Annotated[str, AfterValidator(_device)], ...] = Field(
        (), description="PCI devices to pass through to VMs, as vendor:device"
    )


@dataclass(frozen=True)
class Kernel:
    """What a node's kernel is told. Without a ``console`` it has that of the site."""

    own_arguments: tuple[str, ...] = ()
    console: str | None = None
    passthrough: tuple[str, ...] = ()

    @classmethod
    def of(cls, hardware: KernelKeys | None, node: KernelKeys, *, hypervisor: bool) -> Kernel:
        """Return the settings of a node. Only a hypervisor passes devices through."""

        def giver(key: str) -> KernelKeys:
            return node if key in node.model_fields_set else hardware or node

        arguments = giver("kernel_arguments").kernel_arguments
        console = node.serial_console or (hardware or node).serial_console
        pci_ids = giver("passthrough").passthrough if hypervisor else ()
        return cls(arguments, console, tuple(dict.fromkeys(pci_ids)))

    def serial(self, of_site: str | None) -> str | None:
        """Return the serial console, if there is one."""
        return None if self.console == "none" else self.console or of_site

    @property
    def arguments(self) -> tuple[str, ...]:
        """All arguments that these settings ask for."""
        names = set(map(argument_name, self.own_arguments))
        iommu = [one for one in IOMMU if self.passthrough and argument_name(one) not in names]
        consoles: tuple[str, ...] = ()
        if self.console:
            consoles = console_arguments(self.serial(None)) or ("console=tty0",)
        return (*consoles, *iommu, *self.own_arguments)


def console_arguments(serial: str | None) -> tuple[str, ...]:
    """Return the arguments for the screen and a serial console, which as the last gets a login."""
    return ("console=tty0", f"console={serial}") if serial else ()

"""The module ``b2ct.cloud.kernel_arguments``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: kernel_arguments
short_description: Keeps arguments on the kernel's command line
version_added: "0.3.0"
description:
  - Sets arguments for the next start, in place of others with the same name. When an argument is
    no longer asked for, it is removed, and what it has replaced comes back.
  - Never reboots the host, but tells whether that is due.
  - Uses a file in C(/etc/default/grub.d) and C(update-grub) on Debian, C(grubby) on Enterprise
    Linux.
extends_documentation_fragment:
  - b2ct.cloud.attributes
options:
  arguments:
    description: The arguments in their order, each C(NAME) or C(NAME=VALUE).
    type: list
    elements: str
    required: true
  drop_in:
    description: Debian's file, with C(@ARGUMENTS@) in their place. Without it, C(grubby) is used.
    type: str
    default: ""
"""

EXAMPLES = r"""
- name: Switch the IOMMU on
  b2ct.cloud.kernel_arguments:
    arguments: [intel_iommu=on]
"""

RETURN = r"""
restart:
  description: Why a restart is due; empty if none is.
  type: str
  returned: success
"""

import re
from collections.abc import Callable, Iterable
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.node.atomic import replace_file

DROP_IN = "etc/default/grub.d/zz-b2ct.cfg"
RECORD_FILE = "etc/b2ct/kernel-arguments"
#: Lists the arguments that were removed since the node booted.
WITHDRAWN_FILE = "run/b2ct-withdrawn-arguments"
_ARGUMENT = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*(?:=[A-Za-z0-9_.,:=/@+-]*)?")


class BootLoaderError(Exception):
    """The boot loader cannot be given the arguments."""


def argument_name(argument: str) -> str:
    """Return the name of a kernel argument: the part before the equals sign."""
    return argument.partition("=")[0]


def with_same_names(arguments: Iterable[str], like: Iterable[str]) -> list[str]:
    """Return the arguments that have the same name as one in ``like``."""
    names = set(map(argument_name, like))
    return [argument for argument in arguments if argument_name(argument) in names]


def are_in_effect(desired: list[str], cmdline: list[str]) -> bool:
    """Return whether the desired arguments take effect on a kernel command line.

    The kernel takes the last of two values, but the first of two serial consoles.
    """
    consoles = with_same_names(desired, ["console"])
    if consoles and with_same_names(cmdline, consoles) != consoles:
        return False
    return not desired or with_same_names(cmdline, desired)[-len(desired) :] == desired


class NodeSystem:
    """Access to a node: its files below ``root``, and ``run`` for a command's output."""

    def __init__(self, root: Path, run: Callable[..., str]) -> None:
        self.root = root
        self.run = run

    def read(self, path: str) -> str:
        """Return the text of a file; an empty one if there is none."""
        file = self.root / path
        return file.read_text(encoding="utf-8", errors="replace") if file.exists() else ""

    def read_arguments(self, path: str, pattern: str) -> list[str]:
        """Return the arguments in a pattern's first group, from its first match in a file."""
        match = re.search(pattern, self.read(path), re.MULTILINE)
        return match[1].split() if match else []

    def write(self, path: str, text: str) -> None:
        """Replace a file atomically."""
        file = self.root / path
        file.parent.mkdir(parents=True, exist_ok=True)
        replace_file(file, text, 0o644)


class DebianGrub:
    """Sets kernel arguments on Debian, with a drop-in in /etc/default/grub.d."""

    file = DROP_IN

    def __init__(self, node: NodeSystem, template: str) -> None:
        self.node = node
        self.template = template.rstrip("\n") + "\n"
        self.managed_arguments = node.read_arguments(DROP_IN, r'^b2ct_arguments="(.*)"$')

    def command_lines(self) -> list[list[str]]:
        """Return the kernel command line of the first boot entry, as a list of one item."""
        return [self.node.read_arguments("boot/grub/grub.cfg", r"^\s*linux\s+\S+(.*)$")]

    def set_arguments(self, desired: list[str]) -> None:
        """Write the arguments to the drop-in, and regenerate all boot entries."""
        self.node.write(DROP_IN, self.template.replace("@ARGUMENTS@", " ".join(desired)))
        self.node.run("update-grub")


class Grubby:
    """Sets kernel arguments with grubby, for existing boot entries and future kernels."""

    file = RECORD_FILE

    def __init__(self, node: NodeSystem) -> None:
        self.node = node
        self.managed_arguments = node.read_arguments(RECORD_FILE, r"^set:(.*)$")

    def command_lines(self, selector: str = "ALL") -> list[list[str]]:
        """Return the kernel command line of each boot entry that grubby selects."""
        info = self.node.run("grubby", f"--info={selector}")
        return [line.split() for line in re.findall(r'^args="(.*)"$', info, re.MULTILINE)] or [[]]

    def set_arguments(self, desired: list[str]) -> None:
        """Set b2ct's kernel arguments in all boot entries, and remove its former ones.

        If one replaces an argument of the same name that b2ct has not set, that argument is
        recorded. It is restored once b2ct no longer sets the name.
        """
        foreign = [
            argument
            for argument in self.command_lines("DEFAULT")[0]
            if argument not in self.managed_arguments
        ]
        replaced = self.node.read_arguments(RECORD_FILE, r"^replaced:(.*)$")
        replaced += [
            argument
            for argument in with_same_names(foreign, desired + self.managed_arguments)
            if argument not in replaced
        ]
        still_replaced = with_same_names(replaced, desired)
        restored = [argument for argument in replaced if argument not in still_replaced]
        # Record first: if the run ends here, the next one must know the old and the new arguments.
        self._write_record(self.managed_arguments + desired, replaced)
        names = " ".join(dict.fromkeys(map(argument_name, self.managed_arguments + desired)))
        if names:
            add_option = [f"--args={' '.join(restored + desired)}"] if restored or desired else []
            self.node.run("grubby", "--update-kernel=ALL", f"--remove-args={names}", *add_option)
        self._write_record(desired, still_replaced)

    def _write_record(self, managed: list[str], replaced: list[str]) -> None:
        """Record the arguments that b2ct has set, and the foreign ones that they replaced."""
        lines = (["set:", *managed], ["replaced:", *replaced])
        self.node.write(RECORD_FILE, "".join(" ".join(line) + "\n" for line in lines))


def ensure_arguments(
    node: NodeSystem, desired: list[str], drop_in: str, *, check: bool
) -> dict[str, object]:
    """Set the kernel arguments in the boot loader, and return the module's result.

    ``drop_in`` is the template of Debian's GRUB drop-in. If it is empty, grubby is used.

    The result's ``restart`` says why the node needs a reboot, and is empty if it needs none. For
    that, removed arguments are remembered in /run until the next boot.
    """
    for argument in desired:
        if not _ARGUMENT.fullmatch(argument):
            raise BootLoaderError(f"{argument!r} is not one kernel argument")
    loader = DebianGrub(node, drop_in) if drop_in else Grubby(node)
    previous = loader.managed_arguments
    withdrawn = node.read(WITHDRAWN_FILE).split()

    def is_set() -> bool:
        return all(are_in_effect(desired, line) for line in loader.command_lines())

    changed = (previous != desired or not is_set()) if desired else bool(node.read(loader.file))
    if changed and not check:
        loader.set_arguments(desired)
        if not is_set():
            raise BootLoaderError(
                "the boot menu does not have the arguments although they are set: look for"
                " a file in /etc/default/grub.d or /etc/grub.d that overrides them"
            )
        line = loader.command_lines()[0]
        withdrawn = [
            argument for argument in dict.fromkeys(withdrawn + previous) if argument not in line
        ]
        node.write(WITHDRAWN_FILE, " ".join(withdrawn))
        if not desired:
            (node.root / loader.file).unlink()
    running_cmdline = node.read("proc/cmdline").split()
    reboot_reasons = []
    if not are_in_effect(desired, running_cmdline):
        missing = [argument for argument in desired if argument not in running_cmdline] or desired
        reboot_reasons.append(f"the kernel is to run with {' '.join(missing)}")
    if still_active := [argument for argument in withdrawn if argument in running_cmdline]:
        reboot_reasons.append(f"the kernel still runs with {' '.join(still_active)}")
    diff = {"before": " ".join(previous) + "\n", "after": " ".join(desired) + "\n"}
    return {"changed": changed, "restart": "; ".join(reboot_reasons), "diff": diff}


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "arguments": {"type": "list", "elements": "str", "required": True},
            "drop_in": {"type": "str", "default": ""},
        },
        supports_check_mode=True,
    )

    def run(program: str, *arguments: str) -> str:
        """Run a program and return its output, or raise BootLoaderError."""
        path = module.get_bin_path(program)
        if not path and module.check_mode:
            return ""  # a real run installs the program first
        if not path:
            raise BootLoaderError(
                f"{program} is missing: kernel arguments need GRUB as boot loader"
            )
        code, output, errors = module.run_command([path, *arguments])
        if code:
            raise BootLoaderError(f"{program} has failed: {(errors or output).strip()}")
        return str(output)

    params = module.params
    try:
        node = NodeSystem(Path("/"), run)
        result = ensure_arguments(
            node, params["arguments"], params["drop_in"], check=module.check_mode
        )
    except (BootLoaderError, OSError) as error:
        module.fail_json(msg=str(error))
    module.exit_json(**result)


if __name__ == "__main__":
    main()

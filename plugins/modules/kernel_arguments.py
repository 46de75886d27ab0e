"""The module ``b2ct.cloud.kernel_arguments``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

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
author:
  - The b2ct maintainers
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

DROP_IN = "etc/default/grub.d/zz-b2ct.cfg"
RECORD = "etc/b2ct/kernel-arguments"
#: The arguments that were taken away since the machine started.
WITHDRAWN = "run/b2ct-withdrawn-arguments"
_ARGUMENT = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*(?:=[A-Za-z0-9_.,:=/@+-]*)?")


class LoaderError(Exception):
    """The boot loader cannot be given the arguments."""


def name(word: str) -> str:
    """Return what stands before the equals sign."""
    return word.partition("=")[0]


def named(words: Iterable[str], like: Iterable[str]) -> list[str]:
    """Return the words that have the name of one of some others."""
    names = set(map(name, like))
    return [word for word in words if name(word) in names]


def in_force(wanted: list[str], line: list[str]) -> bool:
    """Whether a command line has the arguments.

    The kernel takes the last of two values, but the first of two serial consoles.
    """
    consoles = named(wanted, ["console"])
    if consoles and named(line, consoles) != consoles:
        return False
    return not wanted or named(line, wanted)[-len(wanted) :] == wanted


class Machine:
    """The files below ``root``, and ``run``, which returns the output of a command."""

    def __init__(self, root: Path, run: Callable[..., str]) -> None:
        self.root = root
        self.run = run

    def read(self, path: str) -> str:
        """Return the text of a file; an empty one if there is none."""
        file = self.root / path
        return file.read_text(encoding="utf-8", errors="replace") if file.exists() else ""

    def words(self, path: str, pattern: str) -> list[str]:
        """Return the words in the group of the first line that matches."""
        found = re.search(pattern, self.read(path), re.MULTILINE)
        return found[1].split() if found else []

    def write(self, path: str, text: str) -> None:
        """Replace a file at once; GRUB does not read the temporary name."""
        file = self.root / path
        file.parent.mkdir(parents=True, exist_ok=True)
        part = file.with_name(f".{file.name}.part")
        part.write_text(text, encoding="utf-8")
        part.chmod(0o644)
        part.replace(file)


class Debian:
    """GRUB, whose menu is written from /etc/default."""

    file = DROP_IN

    def __init__(self, machine: Machine, template: str) -> None:
        self.machine = machine
        self.template = template.rstrip("\n") + "\n"
        self.own = machine.words(DROP_IN, r'^b2ct_arguments="(.*)"$')

    def lines(self) -> list[list[str]]:
        """Return the command line of the first entry."""
        return [self.machine.words("boot/grub/grub.cfg", r"^\s*linux\s+\S+(.*)$")]

    def set(self, wanted: list[str]) -> None:
        """Give the arguments to all entries."""
        self.machine.write(DROP_IN, self.template.replace("@ARGUMENTS@", " ".join(wanted)))
        self.machine.run("update-grub")


class EnterpriseLinux:
    """grubby, which edits the entries and what new kernels get."""

    file = RECORD

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.own = machine.words(RECORD, r"^set:(.*)$")

    def lines(self, which: str = "ALL") -> list[list[str]]:
        """Return the command lines of the entries."""
        info = self.machine.run("grubby", f"--info={which}")
        return [line.split() for line in re.findall(r'^args="(.*)"$', info, re.MULTILINE)] or [[]]

    def set(self, wanted: list[str]) -> None:
        """Give the arguments to all entries."""
        others = [word for word in self.lines("DEFAULT")[0] if word not in self.own]
        replaced = self.machine.words(RECORD, r"^replaced:(.*)$")
        replaced += [word for word in named(others, wanted + self.own) if word not in replaced]
        kept = named(replaced, wanted)
        back = [word for word in replaced if word not in kept]
        # If the run ends here, the next one must know both the old and the new arguments.
        self._record(self.own + wanted, replaced)
        names = " ".join(dict.fromkeys(map(name, self.own + wanted)))
        if names:
            added = [f"--args={' '.join(back + wanted)}"] if back or wanted else []
            self.machine.run("grubby", "--update-kernel=ALL", f"--remove-args={names}", *added)
        self._record(wanted, kept)

    def _record(self, own: list[str], replaced: list[str]) -> None:
        lines = (["set:", *own], ["replaced:", *replaced])
        self.machine.write(RECORD, "".join(" ".join(line) + "\n" for line in lines))


def keep(machine: Machine, wanted: list[str], drop_in: str, *, check: bool) -> dict[str, object]:
    """Set the arguments, and return the module's result."""
    for word in wanted:
        if not _ARGUMENT.fullmatch(word):
            raise LoaderError(f"{word!r} is not one kernel argument")
    loader = Debian(machine, drop_in) if drop_in else EnterpriseLinux(machine)
    old = loader.own
    withdrawn = machine.read(WITHDRAWN).split()

    def is_set() -> bool:
        return all(in_force(wanted, line) for line in loader.lines())

    changed = (old != wanted or not is_set()) if wanted else bool(machine.read(loader.file))
    if changed and not check:
        loader.set(wanted)
        if not is_set():
            raise LoaderError(
                "the boot menu does not have the arguments although they are set: look for"
                " a file in /etc/default/grub.d or /etc/grub.d that overrides them"
            )
        line = loader.lines()[0]
        withdrawn = [word for word in dict.fromkeys(withdrawn + old) if word not in line]
        machine.write(WITHDRAWN, " ".join(withdrawn))
        if not wanted:
            (machine.root / loader.file).unlink()
    running = machine.read("proc/cmdline").split()
    reasons = []
    if not in_force(wanted, running):
        lacking = [word for word in wanted if word not in running] or wanted
        reasons.append(f"the kernel is to run with {' '.join(lacking)}")
    if still := [word for word in withdrawn if word in running]:
        reasons.append(f"the kernel still runs with {' '.join(still)}")
    diff = {"before": " ".join(old) + "\n", "after": " ".join(wanted) + "\n"}
    return {"changed": changed, "restart": "; ".join(reasons), "diff": diff}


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
        path = module.get_bin_path(program)
        if not path and module.check_mode:
            return ""  # a real run installs it first
        if not path:
            raise LoaderError(f"{program} is missing: kernel arguments need GRUB as boot loader")
        code, output, errors = module.run_command([path, *arguments])
        if code:
            raise LoaderError(f"{program} has failed: {(errors or output).strip()}")
        return str(output)

    given = module.params
    try:
        machine = Machine(Path("/"), run)
        result = keep(machine, given["arguments"], given["drop_in"], check=module.check_mode)
    except (LoaderError, OSError) as error:
        module.fail_json(msg=str(error))
    module.exit_json(**result)


if __name__ == "__main__":
    main()

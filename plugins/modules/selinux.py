"""The module ``b2ct.cloud.selinux``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: selinux
short_description: Adapts SELinux's policy to a role's services
version_added: "0.2.0"
description:
  - Switches booleans on, labels ports and directories, installs policy modules and restores labels.
  - Changes nothing when SELinux is disabled or not installed, as on Debian.
extends_documentation_fragment:
  - b2ct.cloud.attributes
options:
  booleans:
    description: Booleans that must be on.
    type: list
    elements: str
    default: []
  ports:
    description: Types of TCP ports, by port. Needs the program C(semanage).
    type: dict
    default: {}
  policies:
    description: Policy modules by name, each as text in CIL.
    type: dict
    default: {}
  folders:
    description:
      - Types of directories and all files in them, by directory. Needs C(semanage).
      - The files of running VMs keep the labels that libvirt gave them.
    type: dict
    default: {}
  paths:
    description:
      - Directories that must have the default labels of their path, such as the mount point of a
        new file system. If the directory's own label is wrong, the labels of all files in it are
        restored, too.
      - Files may be named, too. A path that does not exist is ignored.
    type: list
    elements: path
    default: []
"""

EXAMPLES = r"""
- name: Allow nginx to listen on the port
  b2ct.cloud.selinux:
    ports: {11443: http_port_t}
"""

RETURN = r"""
steps:
  description: The changes that were made, or in check mode would be made.
  type: list
  elements: str
  returned: success
"""

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils.san import CommandRunner, run
from ansible_collections.b2ct.cloud.plugins.module_utils.steps import Step, StepRunner


def boolean_steps(run: CommandRunner, names: list[str]) -> Iterator[Step]:
    """Yield the steps that switch missing booleans on."""
    for name in names:
        if not run("getsebool", name)[1].rstrip().endswith(" on"):
            yield Step(f"switch the boolean {name} on", ("setsebool", "-P", name, "on"))


def port_steps(run: CommandRunner, ports: Mapping[str, str]) -> Iterator[Step]:
    """Yield the steps that give TCP ports an SELinux type.

    A port that the policy already lists is modified (``-m``), and any other is added (``-a``).
    """
    if not ports:
        return
    port_rules = [
        line.split(None, 2) for line in run("semanage", "port", "-l", "-n")[1].splitlines()
    ]
    for port, label in ports.items():
        current_types = [
            selinux_type
            for selinux_type, protocol, port_list in port_rules
            if protocol == "tcp" and str(port) in port_list.split(", ")
        ]
        if label not in current_types:
            action = "-m" if current_types else "-a"
            argv = ("semanage", "port", action, "-t", label, "-p", "tcp", str(port))
            yield Step(f"label port {port} as {label}", argv)


def policy_steps(run: CommandRunner, policies: Mapping[str, str]) -> Iterator[Step]:
    """Yield the steps that install new or changed CIL policy modules.

    To compare, the installed module is extracted to ``NAME.cil`` in the current folder. If it
    differs, that file is overwritten with the new text.
    """
    for name, text in policies.items():
        file = Path(f"{name}.cil")
        run("semodule", "--cil", f"--extract={name}")
        if not file.exists() or file.read_text().strip() != text.strip():
            file.write_text(text.strip() + "\n")
            yield Step(f"install the policy module {name}", ("semodule", "-i", str(file)))


def folder_steps(run: CommandRunner, folders: Mapping[str, str]) -> Iterator[Step]:
    """Yield the steps that give folder trees an SELinux type that survives a relabelling."""
    if not folders:
        return
    listing = run("semanage", "fcontext", "-l", "-n", "-C")[1]
    local_contexts = {
        fields[0]: fields[-1] for fields in map(str.split, listing.splitlines()) if fields
    }
    # Label the resolved path. A symlink needs the label too, because programs must read it.
    label_by_path = {
        str(path): label
        for folder, label in folders.items()
        for path in (Path(folder).resolve(), Path(folder).parent.resolve() / Path(folder).name)
    }
    for path, label in label_by_path.items():
        pattern = re.sub(r"[.+]", r"\\\g<0>", path) + "(/.*)?"
        if f":{label}:" in local_contexts.get(pattern, ""):
            yield from path_steps(run, [path])
            continue
        argv = (
            "semanage",
            "fcontext",
            "-m" if pattern in local_contexts else "-a",
            "-t",
            label,
            pattern,
        )
        yield Step(f"label {path} as {label}", argv)
        if Path(path).exists():
            yield Step(f"restore the labels of {path}", ("restorecon", "-R", path))


def path_steps(run: CommandRunner, paths: list[str]) -> Iterator[Step]:
    """Yield the steps that restore the labels of folders whose own label is wrong."""
    for path in paths:
        if Path(path).exists() and run("restorecon", "-n", "-v", path)[1].strip():
            yield Step(f"restore the labels of {path}", ("restorecon", "-R", path))


def main() -> None:
    """Set SELinux booleans, port types, policy modules and labels, if SELinux is enabled."""
    module = AnsibleModule(
        argument_spec={
            "booleans": {"type": "list", "elements": "str", "default": []},
            "ports": {"type": "dict", "default": {}},
            "policies": {"type": "dict", "default": {}},
            "folders": {"type": "dict", "default": {}},
            "paths": {"type": "list", "elements": "path", "default": []},
        },
        supports_check_mode=True,
    )
    steps = StepRunner(module, run)
    if run("selinuxenabled")[0] == 0:
        os.chdir(module.tmpdir)
        steps.run_steps(boolean_steps(run, module.params["booleans"]))
        steps.run_steps(port_steps(run, module.params["ports"]))
        steps.run_steps(policy_steps(run, module.params["policies"]))
        steps.run_steps(folder_steps(run, module.params["folders"]))
        steps.run_steps(path_steps(run, module.params["paths"]))
    module.exit_json(**steps.result())


if __name__ == "__main__":
    main()

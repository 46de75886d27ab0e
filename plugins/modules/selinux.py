"""The module ``b2ct.cloud.selinux``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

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
author:
  - The b2ct maintainers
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
from ansible_collections.b2ct.cloud.plugins.module_utils.san import Run, run
from ansible_collections.b2ct.cloud.plugins.module_utils.steps import Step, Steps


def boolean_steps(run: Run, names: list[str]) -> Iterator[Step]:
    """Yield the steps that switch missing booleans on."""
    for name in names:
        if not run("getsebool", name)[1].rstrip().endswith(" on"):
            yield Step(f"switch the boolean {name} on", ("setsebool", "-P", name, "on"))


def port_steps(run: Run, ports: Mapping[str, str]) -> Iterator[Step]:
    """Yield the steps that label ports: modify those in the policy, add all others."""
    if not ports:
        return
    labels = [line.split(None, 2) for line in run("semanage", "port", "-l", "-n")[1].splitlines()]
    for port, label in ports.items():
        types = [
            kind
            for kind, protocol, listed in labels
            if protocol == "tcp" and str(port) in listed.split(", ")
        ]
        if label not in types:
            action = "-m" if types else "-a"
            argv = ("semanage", "port", action, "-t", label, "-p", "tcp", str(port))
            yield Step(f"label port {port} as {label}", argv)


def policy_steps(run: Run, policies: Mapping[str, str]) -> Iterator[Step]:
    """Yield the steps that install changed policy modules; writes files into the current folder."""
    for name, text in policies.items():
        file = Path(f"{name}.cil")
        run("semodule", "--cil", f"--extract={name}")
        if not file.exists() or file.read_text().strip() != text.strip():
            file.write_text(text.strip() + "\n")
            yield Step(f"install the policy module {name}", ("semodule", "-i", str(file)))


def folder_steps(run: Run, folders: Mapping[str, str]) -> Iterator[Step]:
    """Yield the steps that give folders and their contents a type that outlasts a relabelling."""
    if not folders:
        return
    listed = run("semanage", "fcontext", "-l", "-n", "-C")[1]
    own = {words[0]: words[-1] for words in map(str.split, listed.splitlines()) if words}
    # Labels belong to the path without links. A link needs one, too: programs must read it.
    paths = {
        str(path): label
        for folder, label in folders.items()
        for path in (Path(folder).resolve(), Path(folder).parent.resolve() / Path(folder).name)
    }
    for path, label in paths.items():
        pattern = re.sub(r"[.+]", r"\\\g<0>", path) + "(/.*)?"
        if f":{label}:" in own.get(pattern, ""):
            yield from path_steps(run, [path])
            continue
        argv = ("semanage", "fcontext", "-m" if pattern in own else "-a", "-t", label, pattern)
        yield Step(f"label {path} as {label}", argv)
        if Path(path).exists():
            yield Step(f"restore the labels of {path}", ("restorecon", "-R", path))


def path_steps(run: Run, paths: list[str]) -> Iterator[Step]:
    """Yield the steps that restore the labels of folders whose own label is wrong."""
    for path in paths:
        if Path(path).exists() and run("restorecon", "-n", "-v", path)[1].strip():
            yield Step(f"restore the labels of {path}", ("restorecon", "-R", path))


def main() -> None:
    """Run the module."""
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
    steps = Steps(module, run)
    if run("selinuxenabled")[0] == 0:
        os.chdir(module.tmpdir)
        steps.take(boolean_steps(run, module.params["booleans"]))
        steps.take(port_steps(run, module.params["ports"]))
        steps.take(policy_steps(run, module.params["policies"]))
        steps.take(folder_steps(run, module.params["folders"]))
        steps.take(path_steps(run, module.params["paths"]))
    module.exit_json(**steps.result())


if __name__ == "__main__":
    main()

"""Test that %post sets the kernel arguments of site.yml, however Anaconda has altered them."""

from __future__ import annotations

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import Site
from b2ct.render import kernel, render_node
from tests.support.doubles.fake_server import script
from tests.support.installers.scratch import ScratchRoot, copy_programs

#: Imitates ``update_args`` of grubby-bls: removes arguments by name, and appends the new ones.
FAKE_GRUBBY = """\
#!/bin/sh
[ "$1" != --info=DEFAULT ] || { echo "args=\\"$(cat /entry)\\""; exit; }
[ "$1" = --update-kernel=ALL ] || exit 1
kept=''
for word in $(cat /entry); do
    case " ${2#--remove-args=} " in *" ${word%%=*} "*) ;; *) kept="$kept$word " ;; esac
done
echo "$kept${3#--args=}" >/entry
"""
HUGEPAGE_ARGS = "hugepagesz=1G hugepages=0 hugepagesz=2M hugepages=0"
SITE_CONSOLES = "console=tty0 console=ttyS0,115200n8"


@pytest.mark.parametrize(
    ("settings", "anaconda_args", "expected", "replaced"),
    [
        ({}, "console=ttyS0,115200n8 console=tty0", SITE_CONSOLES, None),
        (
            {"kernel_arguments": f"{HUGEPAGE_ARGS} crashkernel=512M"},
            f"hugepagesz=1G hugepagesz=2M hugepages=0 {SITE_CONSOLES} crashkernel=1G-4G:192M",
            f"{SITE_CONSOLES} {HUGEPAGE_ARGS} crashkernel=512M",
            "crashkernel=1G-4G:192M",
        ),
        (
            {"serial_console": "ttyS1,115200n8"},
            f"console=ttyS1,115200n8 {SITE_CONSOLES}",
            "console=tty0 console=ttyS1,115200n8",
            SITE_CONSOLES,
        ),
        ({"serial_console": "none"}, SITE_CONSOLES, "console=tty0", SITE_CONSOLES),
    ],
)
def test_post_restores_exact_kernel_arguments_of_site_file(
    site_data, tmp_path, settings, anaconda_args, expected, replaced
):
    """%post corrects the arguments that Anaconda has reordered, merged or added.

    ``entry`` is the boot entry that the fake grubby edits. ``replaced`` holds the overridden
    arguments, which %post must record in /etc/b2ct/kernel-arguments.
    """
    site_data["nodes"]["control1"] |= settings
    site = Site.model_validate(site_data)
    node = site.resolved["control1"]
    new_system = ScratchRoot(tmp_path / "new")
    new_system.fill(copy_programs(tmp_path / "programs"))
    new_system.write("usr/bin/grubby", FAKE_GRUBBY, 0o755)
    new_system.write("entry", f"ro {anaconda_args} rd.lvm.lv=b2ct/root\n")
    for file in kernel.el_arguments_files(site, node):
        new_system.write(file.path, file.text({}))
    new_system.write("tmp/post", script(render_node(site, node, Secrets("site")), "%post", 1))
    result = new_system.run("/bin/sh", "/tmp/post")
    assert (result.returncode, result.stderr) == (0, "")
    assert new_system.read("entry") == f"ro rd.lvm.lv=b2ct/root {expected}\n"
    if replaced:
        assert new_system.read("etc/b2ct/kernel-arguments").endswith(f"\nreplaced: {replaced}\n")

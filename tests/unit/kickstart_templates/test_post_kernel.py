"""%post gives the kernel the arguments of site.yml, whatever Anaconda has made of them."""

from __future__ import annotations

import pytest

from b2ct.model import Site
from b2ct.render import NoHashes, kernel, render_node
from tests.support.doubles.fake_server import script
from tests.support.installers.scratch import ScratchRoot, copy_programs

#: Follows update_args of grubby-bls: it removes arguments by name, and appends the new ones.
GRUBBY = """\
#!/bin/sh
[ "$1" != --info=DEFAULT ] || { echo "args=\\"$(cat /entry)\\""; exit; }
[ "$1" = --update-kernel=ALL ] || exit 1
kept=''
for word in $(cat /entry); do
    case " ${2#--remove-args=} " in *" ${word%%=*} "*) ;; *) kept="$kept$word " ;; esac
done
echo "$kept${3#--args=}" >/entry
"""
PAGES = "hugepagesz=1G hugepages=0 hugepagesz=2M hugepages=0"
SITE_CONSOLES = "console=tty0 console=ttyS0,115200n8"


@pytest.mark.parametrize(
    ("settings", "of_anaconda", "expected", "replaced"),
    [
        ({}, "console=ttyS0,115200n8 console=tty0", SITE_CONSOLES, None),
        (
            {"kernel_arguments": f"{PAGES} crashkernel=512M"},
            f"hugepagesz=1G hugepagesz=2M hugepages=0 {SITE_CONSOLES} crashkernel=1G-4G:192M",
            f"{SITE_CONSOLES} {PAGES} crashkernel=512M",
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
def test_the_arguments_are_exact(site_data, tmp_path, settings, of_anaconda, expected, replaced):
    site_data["nodes"]["control1"] |= settings
    site = Site.model_validate(site_data)
    node = site.resolved["control1"]
    new = ScratchRoot(tmp_path / "new")
    new.fill(copy_programs(tmp_path / "programs"))
    new.write("usr/bin/grubby", GRUBBY, 0o755)
    new.write("entry", f"ro {of_anaconda} rd.lvm.lv=b2ct/root\n")
    for file in kernel.el_arguments_files(site, node):
        new.write(file.path, file.text({}))
    new.write("tmp/post", script(render_node(site, node, NoHashes()), "%post", 1))
    done = new.run("/bin/sh", "/tmp/post")
    assert (done.returncode, done.stderr) == (0, "")
    assert new.read("entry") == f"ro rd.lvm.lv=b2ct/root {expected}\n"
    if replaced:
        assert new.read("etc/b2ct/kernel-arguments").endswith(f"\nreplaced: {replaced}\n")

"""Servers that the site knows, for tests of the installer's pre script."""

from __future__ import annotations


def control1(machine, *, serial=True):
    if serial:
        machine.dmi("HPE", "DL380", "CZ3001AAAA")
    machine.nic("eno1", "52:54:00:20:00:11")
    machine.nic("eno2", "52:54:00:20:00:12")
    machine.key()


def stopped(machine, console, *said):
    """The script says all of ``said`` on the console, waits for Enter, and fails."""
    for text in said:
        console.expect.expect_exact(text)
    console.expect.expect_exact("Press Enter to leave the installer.")
    assert machine.process.poll() is None, "it must wait to be read"
    assert not (machine.root / "tmp/b2ct/storage.ks").exists()
    console.expect.send("\r\n")
    assert machine.finish() == 1


def with_disk(raw, disk, name="control1"):
    """The kickstart of a node whose disk is said to be ``disk``."""
    from b2ct.model import Site
    from b2ct.render import NoHashes, render_node

    raw["nodes"][name]["disk"] = disk
    site = Site.model_validate(raw)
    return render_node(site, site.resolved[name], NoHashes())

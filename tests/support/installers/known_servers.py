"""Servers that site.yml lists, for tests of the installer's pre script."""

from __future__ import annotations


def set_up_control1(server, *, serial=True):
    """Give a fake server the NICs and (optionally) serial number of control1, and a USB key."""
    if serial:
        server.dmi("HPE", "DL380", "CZ3001AAAA")
    server.nic("eno1", "52:54:00:20:00:11")
    server.nic("eno2", "52:54:00:20:00:12")
    server.key()


def assert_script_stops(server, console, *messages):
    """Assert that the script prints these messages, waits for Enter, and then fails.

    The ``%pre`` script must not have written storage.ks, which tells Anaconda how to partition.
    """
    for text in messages:
        console.expect.expect_exact(text)
    console.expect.expect_exact("Press Enter to leave the installer.")
    assert server.process.poll() is None, "it must wait to be read"
    assert not (server.root / "tmp/b2ct/storage.ks").exists()
    console.expect.send("\r\n")
    assert server.finish() == 1


def kickstart_with_disk(site_data, disk, name="control1"):
    """Render a node's kickstart with its ``disk`` setting replaced."""
    from b2ct.load.vault import Secrets
    from b2ct.model import Site
    from b2ct.render import render_node

    site_data["nodes"][name]["disk"] = disk
    site = Site.model_validate(site_data)
    return render_node(site, site.resolved[name], Secrets("site"))

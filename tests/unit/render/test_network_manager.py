"""NetworkManager takes every connection that an installation hands to it.

It refuses a whole connection for one property, and an installer without network ends there. The
judge is its own library, libnm.
"""

from __future__ import annotations

import pytest

from b2ct.render.el.facts import FACTS
from b2ct.render.el.network_install import network_lines
from b2ct.render.fragments import VARIANTS, fill_placeholders, fragment_sets, kept_lines
from tests.support.installers.cases import rendered_kickstart
from tests.support.installers.network_manager import anaconda_keyfiles, rejected_keyfiles
from tests.support.sites.network_sites import NETWORK_LAYOUTS, site_with_layout

EVERY_MAJOR = pytest.mark.parametrize("major", [8, 9, 10])
STATIC = "--bootproto=static --ip=10.20.0.21 --netmask=255.255.255.0 --gateway=10.20.0.1"
NO_IPV6 = "ipv6.dns: this property is not allowed for 'method=ignore'"
NO_IPV4 = "ipv4.dns: this property is not allowed for 'method=disabled'"


@EVERY_MAJOR
@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (f"{STATIC} --noipv6 --nameserver=192.0.2.53,2001:db8::53", NO_IPV6),
        ("--bootproto=dhcp --noipv6 --nameserver=2001:db8::53", NO_IPV6),
        ("--noipv4 --ipv6=auto --nameserver=192.0.2.53,2001:db8::53", NO_IPV4),
    ],
)
def test_a_name_server_that_the_line_cannot_ask_is_refused(major, words, reason):
    made = anaconda_keyfiles(f"network --device=eno1 {words} --mtu=9000 --activate\n", major)
    assert rejected_keyfiles(made) == {"eno1": [reason]}


def test_a_misspelt_key_is_found():
    keyfile = "[connection]\nid=eno1\ntype=ethernet\n[ethernet]\nmtu=1500\nmac=52:54:00:20:01:11\n"
    assert rejected_keyfiles({"eno1": keyfile}) == {"eno1": ["unknown: ethernet.mac"]}


@EVERY_MAJOR
def test_the_lines_of_the_example(major):
    """Its nodes, and unknown machines by all that the dialog may answer."""
    found = fragment_sets(rendered_kickstart(f"almalinux-{major}", None).text.splitlines())
    texts = {
        "\n".join(line.text for line in kept_lines(one.fragments["network.ks"], variant))
        for one in found
        for variant in VARIANTS
    }
    assert len(texts) > len(found)
    assert rejected_keyfiles(
        {
            f"{text} -> {device}": keyfile
            for text in texts
            for device, keyfile in anaconda_keyfiles(text, major).items()
        }
    ) == {}  # fmt: skip


@EVERY_MAJOR
@pytest.mark.filterwarnings("ignore:A network device with the name bond0")
def test_the_lines_of_every_kind_of_network(major):
    made = {}
    for name in NETWORK_LAYOUTS:
        site = site_with_layout(name, f"almalinux-{major}")
        lines = network_lines(FACTS[major], site, site.resolved["node1"])
        for device, keyfile in anaconda_keyfiles(
            fill_placeholders("\n".join(lines)), major
        ).items():
            made[f"{name}: {device}"] = keyfile
    assert rejected_keyfiles(made) == {}

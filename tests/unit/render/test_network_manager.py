"""Tests that NetworkManager accepts every connection that an installation configures.

NetworkManager rejects a whole connection for one invalid property, and an installer without a
network stops. The tests validate with NetworkManager's own library, libnm.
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
    ("options", "reason"),
    [
        (f"{STATIC} --noipv6 --nameserver=192.0.2.53,2001:db8::53", NO_IPV6),
        ("--bootproto=dhcp --noipv6 --nameserver=2001:db8::53", NO_IPV6),
        ("--noipv4 --ipv6=auto --nameserver=192.0.2.53,2001:db8::53", NO_IPV4),
    ],
)
def test_libnm_rejects_name_server_of_disabled_address_family(major, options, reason):
    keyfiles = anaconda_keyfiles(f"network --device=eno1 {options} --mtu=9000 --activate\n", major)
    assert rejected_keyfiles(keyfiles) == {"eno1": [reason]}


def test_misspelt_keyfile_property_is_reported():
    keyfile = "[connection]\nid=eno1\ntype=ethernet\n[ethernet]\nmtu=1500\nmac=52:54:00:20:01:11\n"
    assert rejected_keyfiles({"eno1": keyfile}) == {"eno1": ["unknown: ethernet.mac"]}


@EVERY_MAJOR
def test_libnm_accepts_all_network_lines_of_example_site(major):
    """This covers the site's nodes, and unknown servers with every answer in the dialog.

    A fragment set holds the include files that %pre writes for one node or kind of server. A
    variant is one combination of answers, which decides the lines that are kept.
    """
    all_sets = fragment_sets(rendered_kickstart(f"almalinux-{major}", None).text.splitlines())
    texts = {
        "\n".join(line.text for line in kept_lines(fragment_set.fragments["network.ks"], variant))
        for fragment_set in all_sets
        for variant in VARIANTS
    }
    assert len(texts) > len(all_sets)
    assert rejected_keyfiles(
        {
            f"{text} -> {device}": keyfile
            for text in texts
            for device, keyfile in anaconda_keyfiles(text, major).items()
        }
    ) == {}  # fmt: skip


@EVERY_MAJOR
@pytest.mark.filterwarnings("ignore:A network device with the name bond0")
def test_libnm_accepts_network_lines_of_every_network_layout(major):
    keyfiles = {}
    for name in NETWORK_LAYOUTS:
        site = site_with_layout(name, f"almalinux-{major}")
        lines = network_lines(FACTS[major], site, site.resolved["node1"])
        for device, keyfile in anaconda_keyfiles(
            fill_placeholders("\n".join(lines)), major
        ).items():
            keyfiles[f"{name}: {device}"] = keyfile
    assert rejected_keyfiles(keyfiles) == {}

"""The YAML examples of each docs page pass `b2ct check` when merged into a site from `b2ct new`.

A page's blocks are added in order, as a reader would add them. A page that covers several subjects
is tested section by section.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.errors import Fault, ProblemsError
from b2ct.load import read_site
from tests.support.pages import DOCS, section, sections
from tests.support.pki import root_ca
from tests.support.project.page_sites import merge_yaml_nodes, site_yaml_blocks
from tests.support.sites.site_texts import SSH_KEY

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]


@dataclass(frozen=True)
class PageContext:
    """The prerequisites and expected notes that a page states in prose rather than in YAML."""

    #: Options for `b2ct new`, and extra site.yml lines, that meet the page's prerequisites.
    options: str = ""
    extra_yaml: str = ""
    #: Maps a fragment of an expected `b2ct check` note to the page's text that explains the note.
    notes: dict[str, str] = field(default_factory=dict)


CACHE_NODE = """
nodes:
  cache1:
    roles: [cache]
    serial: C1
    addresses: {service: 10.20.0.31}
    disk: {rule: {min_size: 400GB}, size: 480GB}
    volumes: {images: {purpose: data, size: 100GiB, mount: /var/spool/squid}}
"""
#: Continues CACHE_NODE: adds a second cache node, and a second link for the HA pair.
SECOND_CACHE_AND_LINK = """\
  cache2:
    roles: [cache]
    serial: C2
    addresses: {service: 10.20.0.32}
    volumes: {images: {purpose: data, size: rest, mount: /var/spool/squid}}
  control1: {attach: {replica: {device: eno2}}, addresses: {replica: 10.99.0.1}}
  control2: {attach: {replica: {device: eno2}}, addresses: {replica: 10.99.0.2}}
networks: {replica: {purpose: private, ipv4: {subnet: 10.99.0.0/24}}}
hardware: {server: {nics: [eno1, eno2]}}
ha: {links: [replica, service]}
"""
BATCH_QUEUE = """
networks:
  service: {ipv4: {vm_ranges: [10.20.0.150-10.20.0.169]}}
opennebula: {images: {worker: {cloud_image: worker}}}
hardware:
  server:
    attach: {service: {bridge: br0}}
    volumes: {homes: {purpose: data, size: 9GiB, mount: /srv/batch}}
workers:
  jobs: {organisation: belle, image: worker, size: {cpu: 4, memory: 16GiB, disk: 80GiB},
         number: 20, network: service, own_network: true, started_by: slurm}
"""
HA_OPTION = "--controls 2"
NAT_OPTION = "--vm-range none"
EL_OPTION = "--release almalinux-9"
INSTALLATION = "optional/customise-the-installation.md"
#: Keyed by page, or by "page, heading". In the latter case each `##` section of the page starts
#: from a new site.
PAGE_CONTEXTS = {
    "core/set-up-high-availability.md": PageContext(f"{HA_OPTION} {EL_OPTION}"),
    "core/set-up-squid.md": PageContext(extra_yaml=CACHE_NODE),
    "core/set-up-the-san.md": PageContext(
        "--hypervisors 4", notes={"its volumes are thin": "Its thin volumes cannot live-migrate"}
    ),
    "guides/back-up-and-restore.md": PageContext(
        notes={"does not set up ssh logins": "b2ct does not manage that server"}
    ),
    "guides/configure-networks.md, Add a routed subnet": PageContext(
        notes={"is missing on node9": "lacks the bridge of the first subnet"}
    ),
    "guides/configure-networks.md, Bonding and LACP": PageContext(
        notes={"(LACP)": "groups these ports with LACP"}
    ),
    "guides/repair-the-san.md": PageContext(
        extra_yaml="""
        cluster: {name: torino}
        san: {transport: fc, luns: {disk1: {wwid: "3600508b400105e210000900000490000", paths: 4}}}
        hardware: {server: {fence: [{agent: fence_ipmilan, options: {ip: "bmc-{node}"}}]}}
        opennebula:
          datastores:
            default: {tm_mad: qcow2, attributes: {BRIDGE_LIST: node1 node2}}
            system: {tm_mad: qcow2}
        """
    ),
    "optional/connect-to-other-clouds.md, Connect two sites with a WireGuard VPN": PageContext(
        NAT_OPTION
    ),
    "optional/connect-to-other-clouds.md, Set up cloud bursting": PageContext(
        NAT_OPTION, BATCH_QUEUE
    ),
    f"{INSTALLATION}, Install additional packages": PageContext(
        notes={"no node is of this family": "notes an entry for a family that no node has"}
    ),
    f"{INSTALLATION}, Install with your own PXE server, Foreman or Cobbler": PageContext(
        EL_OPTION,
        notes={"erased without a question": "erases its disks at every boot, without a check"},
    ),
    "optional/run-workers-and-batch-jobs.md, Accept grid jobs with an ARC-CE": PageContext(
        NAT_OPTION, BATCH_QUEUE
    ),
    "optional/share-images-and-volumes.md, Share signed VM images between sites": PageContext(
        extra_yaml=CACHE_NODE
    ),
    "optional/span-two-buildings.md": PageContext(
        notes={"GFS2 survives the loss of hall-a or hall-b": "which losses GFS2 survives"}
    ),
    "optional/track-usage-and-idle-vms.md, Report usage": PageContext(
        notes={"the site has no backup": "Have [a backup](../guides/back-up-and-restore.md) first"}
    ),
    "optional/use-galera-and-lvs.md, Galera": PageContext(
        extra_yaml=f"{CACHE_NODE}  control2:"
        " {roles: [control], serial: C2, addresses: {service: 10.20.0.12}}",
        notes={"does not take over": "runs on one control node"},
    ),
    "optional/use-galera-and-lvs.md, Load balancing with LVS and keepalived": PageContext(
        HA_OPTION, CACHE_NODE + SECOND_CACHE_AND_LINK
    ),
    "optional/use-nfs-or-ceph.md, Ceph RBD": PageContext(
        notes={
            "are on the network over which": "VMs are on the nodes' storage network",
            "no node is of this family": "Debian has Ceph's client",
        }
    ),
    "optional/use-nfs-or-ceph.md, NFS": PageContext(
        notes={
            "are on the network over which": "VMs are on the nodes' storage network",
            "does not use the volume": "that OpenNebula no longer uses",
        }
    ),
    "reference/opennebula-objects.md": PageContext(
        notes={
            "needs one shared file system": "a note for each datastore that needs more",
            "does not set up ssh logins": "a note for each datastore that needs more",
        }
    ),
    "reference/repositories.md": PageContext(EL_OPTION),
    "reference/virtual-networks.md, Bridges, VLAN and VXLAN": PageContext(
        extra_yaml="""
        networks:
          public: {purpose: public, ipv4: {subnet: 192.0.2.128/25, gateway: 192.0.2.129,
                   vm_ranges: [192.0.2.130-192.0.2.200]}}
          external: {purpose: private, vlan: 40,
                     ipv4: {subnet: 10.40.0.0/24, vm_ranges: [10.40.0.10-10.40.0.200]}}
        hardware:
          server:
            nics: [eno1, eno2]
            attach: {public: {device: eno2, bridge: br-public}, external: {device: eno2}}
        """
    ),
}
#: Patterns for the placeholders that the reader must fill in, with the values to use here.
PLACEHOLDER_VALUES: dict[str, str | Callable[[re.Match[str]], str]] = {
    r"ssh-ed25519 AAAA\w*… \S+?(?=[\]}])": SSH_KEY,
    r"(?m)^( +)-----BEGIN CERTIFICATE-----\n +…\n(?: +-----END.*\n)?": (
        lambda match: textwrap.indent(root_ca().pem, match[1])
    ),
    r"(?m)^( +)…$": r"\1QUJD",
    r"RW…": "RWQUT9ZqEINDkf7EfIBSnY86j11hIdu5KCyrOhHSIHuFpC0DdjqhsVU0",
    r"3F:A0:…:9C": ":".join(["3F"] * 32),
    r"(?m)^  cache1:\n(?=    roles)": (
        r"\g<0>    serial: C1\n    nics: [eno1, eno2]\n    addresses: {service: 10.20.0.31}\n"
    ),
}
REFERENCED_FILES = {
    "playbooks/subscribe.yml": "- hosts: all\n",
    "playbooks/backup-agent.yml": "- hosts: all\n",
    "inventory-tag.sh": "#!/bin/sh\n",
}


def fill_placeholders(block: str) -> str:
    for placeholder, value in PLACEHOLDER_VALUES.items():
        block = re.sub(placeholder, value, block)
    return block


PAGES = {
    str(page.relative_to(DOCS if page.is_relative_to(DOCS) else ROOT)): page.read_text()
    for page in (ROOT / "README.md", *sorted(DOCS.rglob("*.md")))
    # These show a service that b2ct does not have, and lab.yml.
    if page.name not in {"add-a-service.md", "rehearse-a-site.md"}
}


def subjects() -> Iterator[tuple[str, str]]:
    """Yield (name, text) for each page, or for its sections if PAGE_CONTEXTS names any."""
    for page, text in PAGES.items():
        if any(name.startswith(f"{page}, ") for name in PAGE_CONTEXTS):
            for heading, body in sections(text).items():
                yield f"{page}, {heading}", body
        else:
            yield page, text


SUBJECTS = {name: text for name, text in subjects() if any(site_yaml_blocks(text))}


def unexpected_messages(site: yaml.Node, folder: Path, expected_notes: list[str]) -> list[str]:
    """Return a site's problems, or else its notes that match none of ``expected_notes``.

    A note of the class ``Fault`` is never expected.
    """
    (folder / "site.yml").write_text(yaml.serialize(site))
    try:
        notes = read_site(folder).notes
    except ProblemsError as error:
        return [problem.message for problem in error.problems]
    return [
        note.message
        for note in notes
        if isinstance(note, Fault)
        or not any(fragment in note.message for fragment in expected_notes)
    ]


@pytest.fixture(scope="module")
def site_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a site folder with the files that the pages refer to."""
    directory = tmp_path_factory.mktemp("site")
    (directory / "playbooks").mkdir()
    for name, text in (REFERENCED_FILES | {"institute-ca.pem": root_ca().pem}).items():
        (directory / name).write_text(text)
    return directory


@pytest.fixture(scope="module")
def new_site(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], yaml.Node]:
    """Return a function that runs `b2ct new` with options and adds node serial numbers."""

    @cache
    def create_site(options: str) -> yaml.Node:
        site = tmp_path_factory.mktemp("new") / "torino"
        answers = (
            "--yes --release debian-13 --domain cloud.example.org --admin ada --disk only"
            f" --dns 192.0.2.53 {options}"
        )
        result = CliRunner().invoke(
            main, ["new", str(site), *answers.split(), "--ssh-key", SSH_KEY]
        )
        assert result.exit_code == 0, result.output
        text = (site / "site.yml").read_text()
        serials = {name: {"serial": f"SN-{name}"} for name in yaml.safe_load(text)["nodes"]}
        return merge_yaml_nodes(
            yaml.compose(text), yaml.compose(yaml.safe_dump({"nodes": serials}))
        )

    return create_site


@pytest.mark.parametrize("subject", SUBJECTS)
def test_yaml_examples_of_page_pass_check_in_a_new_site(
    subject: str, new_site: Callable[[str], yaml.Node], site_dir: Path
) -> None:
    """Merge a page's YAML blocks into a new site one by one, and check the site after each.

    ``subject`` is "page" or "page, heading". A note of `b2ct check` is allowed only if the page's
    prose explains it. A block that starts with ``plugin:`` is a whole site, and replaces the one so
    far.
    """
    context = PAGE_CONTEXTS.get(subject, PageContext())
    prose = " ".join(PAGES[subject.partition(", ")[0]].split())
    assert [explanation for explanation in context.notes.values() if explanation not in prose] == []
    site = merge_yaml_nodes(new_site(context.options), yaml.compose(context.extra_yaml or "{}"))
    messages = []
    for block in map(fill_placeholders, site_yaml_blocks(SUBJECTS[subject])):
        site = merge_yaml_nodes(None if block.startswith("plugin:") else site, yaml.compose(block))
        messages += unexpected_messages(site, site_dir, list(context.notes))
    assert not messages, "\n".join(messages)


@pytest.mark.parametrize("transport", ["Fibre Channel", "iSCSI"])
@pytest.mark.parametrize("with_ha", [False, True])
def test_san_example_passes_check_with_and_without_ha(
    transport: str, with_ha: bool, new_site: Callable[[str], yaml.Node], site_dir: Path
) -> None:
    (san,) = site_yaml_blocks(section("core/set-up-the-san.md", transport))
    site = merge_yaml_nodes(
        new_site(f"--hypervisors 4 {HA_OPTION if with_ha else ''}"), yaml.compose(san)
    )
    if with_ha:
        ha = next(
            site_yaml_blocks(section("core/set-up-high-availability.md", "Describe the HA pair"))
        )
        site = merge_yaml_nodes(site, yaml.compose(ha))
    assert unexpected_messages(site, site_dir, []) == []


@pytest.mark.parametrize(
    ("example_yaml", "expected_message"),
    [
        ("nodes: {node1: {addresses: {service: 10.20.0.11}}}", "10.20.0.11"),
        ("nodes: {node1: {building: hall-a}}", "is not named"),
    ],
)
def test_faulty_example_yields_a_problem_or_note(
    example_yaml: str, expected_message: str, new_site: Callable[[str], yaml.Node], site_dir: Path
) -> None:
    """Negative control for the pages' examples: a duplicate address, and an unknown building.

    The last assertion also catches stale entries in ``PAGE_CONTEXTS``.
    """
    assert expected_message in "".join(
        unexpected_messages(
            merge_yaml_nodes(new_site(""), yaml.compose(example_yaml)), site_dir, []
        )
    )
    assert PAGE_CONTEXTS.keys() < SUBJECTS.keys()

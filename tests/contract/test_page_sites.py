"""The YAML of each page, put into a site from `b2ct new`, passes `b2ct check`.

The blocks of a page are added one after the other, as its reader would do. A page on several
subjects is read section by section.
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
from tests.support.sites.site_texts import HEAD, SSH_KEY

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]


@dataclass(frozen=True)
class Reading:
    """What a page says beside its YAML."""

    #: Options of `b2ct new`, and lines of site.yml, for what the page asks for in words.
    options: str = ""
    given: str = ""
    #: Words of a note of `b2ct check`, with the words of the page that explain it.
    notes: dict[str, str] = field(default_factory=dict)


CACHE = """
nodes:
  cache1:
    roles: [cache]
    serial: C1
    addresses: {service: 10.20.0.31}
    disk: {rule: {min_size: 400GB}, size: 480GB}
    volumes: {images: {purpose: data, size: 100GiB, mount: /var/spool/squid}}
"""
#: Goes on after CACHE: a second cache, and a second link for the pair.
TWO_OF_EACH = """\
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
QUEUE = """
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
PAIR = "--controls 2"
NAT = "--vm-range none"
EL = "--release almalinux-9"
INSTALLATION = "optional/customise-the-installation.md"
#: By page, or by "page, heading": then each `##` section of that page starts from a new site.
READINGS = {
    "core/set-up-high-availability.md": Reading(f"{PAIR} {EL}"),
    "core/set-up-squid.md": Reading(given=CACHE),
    "core/set-up-the-san.md": Reading(
        "--hypervisors 4", notes={"its volumes are thin": "Its thin volumes cannot live-migrate"}
    ),
    "guides/back-up-and-restore.md": Reading(
        notes={"does not set up ssh logins": "b2ct does not manage that server"}
    ),
    "guides/configure-networks.md, Add a routed subnet": Reading(
        notes={"is missing on node9": "lacks the bridge of the first subnet"}
    ),
    "guides/configure-networks.md, Bonding and LACP": Reading(
        notes={"(LACP)": "groups these ports with LACP"}
    ),
    "guides/repair-the-san.md": Reading(
        given="""
        cluster: {name: torino}
        san: {transport: fc, luns: {disk1: {wwid: "3600508b400105e210000900000490000", paths: 4}}}
        hardware: {server: {fence: [{agent: fence_ipmilan, options: {ip: "bmc-{node}"}}]}}
        opennebula:
          datastores:
            default: {tm_mad: qcow2, attributes: {BRIDGE_LIST: node1 node2}}
            system: {tm_mad: qcow2}
        """
    ),
    "optional/connect-to-other-clouds.md, Connect two sites with a WireGuard VPN": Reading(NAT),
    "optional/connect-to-other-clouds.md, Set up cloud bursting": Reading(NAT, QUEUE),
    f"{INSTALLATION}, Install additional packages": Reading(
        notes={"no node is of this family": "notes an entry for a family that no node has"}
    ),
    f"{INSTALLATION}, Install with your own PXE server, Foreman or Cobbler": Reading(
        EL, notes={"erased without a question": "erases its disks at every boot, without a check"}
    ),
    "optional/run-workers-and-batch-jobs.md, Accept grid jobs with an ARC-CE": Reading(NAT, QUEUE),
    "optional/run-workers-and-batch-jobs.md, Run a Slurm batch queue": Reading(
        notes={"the users' home directories are in": "a note until you give them a volume"}
    ),
    "optional/share-images-and-volumes.md, Share signed VM images between sites": Reading(
        given=CACHE
    ),
    "optional/span-two-buildings.md": Reading(
        notes={"GFS2 survives the loss of hall-a or hall-b": "which losses GFS2 survives"}
    ),
    "optional/track-usage-and-idle-vms.md, Report usage": Reading(
        notes={"the site has no backup": "Have [a backup](../guides/back-up-and-restore.md) first"}
    ),
    "optional/use-galera-and-lvs.md, Galera": Reading(
        given=f"{CACHE}  control2:"
        " {roles: [control], serial: C2, addresses: {service: 10.20.0.12}}",
        notes={"does not take over": "runs on one control node"},
    ),
    "optional/use-galera-and-lvs.md, Load balancing with LVS and keepalived": Reading(
        PAIR, CACHE + TWO_OF_EACH
    ),
    "optional/use-nfs-or-ceph.md, Ceph RBD": Reading(
        notes={
            "are on the network over which": "VMs are on the nodes' storage network",
            "no node is of this family": "Debian has Ceph's client",
        }
    ),
    "optional/use-nfs-or-ceph.md, NFS": Reading(
        notes={
            "are on the network over which": "VMs are on the nodes' storage network",
            "does not use the volume": "that OpenNebula no longer uses",
        }
    ),
    "reference/opennebula-objects.md": Reading(
        notes={
            "needs one shared file system": "a note for each datastore that needs more",
            "does not set up ssh logins": "a note for each datastore that needs more",
        }
    ),
    "reference/repositories.md": Reading(EL),
    "reference/virtual-networks.md, Bridges, VLAN and VXLAN": Reading(
        given="""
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
#: What the pages leave to their reader.
FILLED: dict[str, str | Callable[[re.Match[str]], str]] = {
    r"ssh-ed25519 AAAA\w*… \S+?(?=[\]}])": SSH_KEY,
    r"(?m)^( +)-----BEGIN CERTIFICATE-----\n +…\n(?: +-----END.*\n)?": (
        lambda gap: textwrap.indent(root_ca().pem, gap[1])
    ),
    r"(?m)^( +)…$": r"\1QUJD",
    r"RW…": "RWQUT9ZqEINDkf7EfIBSnY86j11hIdu5KCyrOhHSIHuFpC0DdjqhsVU0",
    r"3F:A0:…:9C": ":".join(["3F"] * 32),
    r"(?m)^  cache1:\n(?=    roles)": (
        r"\g<0>    serial: C1\n    nics: [eno1, eno2]\n    addresses: {service: 10.20.0.31}\n"
    ),
}
FILES = {
    "playbooks/subscribe.yml": "- hosts: all\n",
    "playbooks/backup-agent.yml": "- hosts: all\n",
    "inventory-tag.sh": "#!/bin/sh\n",
}


def filled(block: str) -> str:
    for gap, filling in FILLED.items():
        block = re.sub(gap, filling, block)
    return block


PAGES = {
    str(page.relative_to(DOCS if page.is_relative_to(DOCS) else ROOT)): page.read_text()
    for page in (ROOT / "README.md", *sorted(DOCS.rglob("*.md")))
    # These show a service that b2ct does not have, and lab.yml.
    if page.name not in {"add-a-service.md", "rehearse-a-site.md"}
}


def subjects() -> Iterator[tuple[str, str]]:
    """Iterate over the name and text of each page, or of its sections if READINGS names one."""
    for page, text in PAGES.items():
        if any(name.startswith(f"{page}, ") for name in READINGS):
            for heading, body in sections(text).items():
                yield f"{page}, {heading}", body
        else:
            yield page, text


SUBJECTS = {name: text for name, text in subjects() if any(site_yaml_blocks(text))}


def findings(site: yaml.Node, folder: Path, explained: list[str]) -> list[str]:
    """Return the problems of a site, and its notes that have none of the explained words."""
    (folder / "site.yml").write_text(yaml.serialize(site))
    try:
        notes = read_site(folder).notes
    except ProblemsError as error:
        return [problem.message for problem in error.problems]
    return [
        note.message
        for note in notes
        if isinstance(note, Fault) or not any(words in note.message for words in explained)
    ]


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A site's folder, with the files that the pages name."""
    folder = tmp_path_factory.mktemp("site")
    (folder / "playbooks").mkdir()
    for name, text in (FILES | {"institute-ca.pem": root_ca().pem}).items():
        (folder / name).write_text(text)
    return folder


@pytest.fixture(scope="module")
def new_site(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], yaml.Node]:
    """What `b2ct new` writes with some options; its nodes have their serial numbers."""

    @cache
    def written(options: str) -> yaml.Node:
        site = tmp_path_factory.mktemp("new") / "torino"
        answers = (
            "--yes --release debian-13 --domain cloud.example.org --admin ada --disk only"
            f" --dns 192.0.2.53 {options}"
        )
        done = CliRunner().invoke(main, ["new", str(site), *answers.split(), "--ssh-key", SSH_KEY])
        assert done.exit_code == 0, done.output
        text = (site / "site.yml").read_text()
        serials = {name: {"serial": f"SN-{name}"} for name in yaml.safe_load(text)["nodes"]}
        return merge_yaml_nodes(
            yaml.compose(text), yaml.compose(yaml.safe_dump({"nodes": serials}))
        )

    return written


@pytest.mark.parametrize("subject", SUBJECTS)
def test_the_lines_of_a_page_pass_in_a_new_site(
    subject: str, new_site: Callable[[str], yaml.Node], folder: Path
) -> None:
    reading = READINGS.get(subject, Reading())
    prose = " ".join(PAGES[subject.partition(", ")[0]].split())
    assert [words for words in reading.notes.values() if words not in prose] == []
    site = merge_yaml_nodes(new_site(reading.options), yaml.compose(reading.given or "{}"))
    found = []
    for block in map(filled, site_yaml_blocks(SUBJECTS[subject])):
        site = merge_yaml_nodes(None if block.startswith("plugin:") else site, yaml.compose(block))
        found += findings(site, folder, list(reading.notes))
    assert not found, "\n".join(found)


@pytest.mark.parametrize("transport", ["Fibre Channel", "iSCSI"])
@pytest.mark.parametrize("with_ha", [False, True])
def test_each_example_of_a_san_is_complete(
    transport: str, with_ha: bool, new_site: Callable[[str], yaml.Node], folder: Path
) -> None:
    (san,) = site_yaml_blocks(section("core/set-up-the-san.md", transport))
    site = merge_yaml_nodes(
        new_site(f"--hypervisors 4 {PAIR if with_ha else ''}"), yaml.compose(san)
    )
    if with_ha:
        ha = next(
            site_yaml_blocks(section("core/set-up-high-availability.md", "Describe the HA pair"))
        )
        site = merge_yaml_nodes(site, yaml.compose(ha))
    assert findings(site, folder, []) == []


def test_the_lines_of_the_readme_need_only_the_section_site(folder: Path) -> None:
    (block,) = site_yaml_blocks(PAGES["README.md"])
    assert findings(yaml.compose(HEAD + block), folder, []) == []


@pytest.mark.parametrize(
    ("lines", "words"),
    [
        ("nodes: {node1: {addresses: {service: 10.20.0.11}}}", "10.20.0.11"),
        ("nodes: {node1: {building: hall-a}}", "is not named"),
    ],
)
def test_a_problem_and_a_note_are_found(
    lines: str, words: str, new_site: Callable[[str], yaml.Node], folder: Path
) -> None:
    assert words in "".join(
        findings(merge_yaml_nodes(new_site(""), yaml.compose(lines)), folder, [])
    )
    assert READINGS.keys() < SUBJECTS.keys()

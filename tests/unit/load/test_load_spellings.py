"""Each key takes the other spellings of its value that have one meaning."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_args, get_origin

import pytest
from pydantic import BaseModel, StringConstraints, create_model
from pydantic.fields import FieldInfo

from b2ct.errors import Fault
from b2ct.lab.settings import Settings
from b2ct.load import read_site, shape
from b2ct.load.typed import read_document
from b2ct.model import Site
from b2ct.model.marks import Unit
from tests.support.sites.site_texts import BASE, SSH_KEY, notes_of, problems_of
from tests.support.sites.typed_values import (
    base_with,
    base_with_opennebula,
    check_report,
    parsed_value,
    problems_in,
)

# -- the whole schema


def keys_of(kind: Any, seen: set[type[BaseModel]]) -> Iterator[tuple[str, FieldInfo]]:
    for one in shape.alternatives(kind):
        if get_origin(one) in (dict, tuple):
            yield from keys_of(get_args(one)[get_origin(one) is dict], seen)
        elif (model := shape.section_model(one)) and model not in seen:
            seen.add(model)
            for name, field in model.model_fields.items():
                yield name, field
                yield from keys_of(field.annotation, seen)


KEYS = [key for root in (Site, Settings) for key in keys_of(root, set())]
#: Every list has one of these as an entry, or a word of its own, or a section.
SAMPLES = (
    *("example.org", "node1", "192.0.2.1", "10de:20b5", "ada@example.org", "a.service", "443"),
    *("ldaps://example.org", "iqn.2020-01.org.example", "http://example.org/cvmfs/@fqrn@", SSH_KEY),
    "192.0.2.0/24",
)
OF_FILES = {"trust", "keys"}  # their entries are certificates and keys in PEM form
SHORT = {"seconds": "s", "minutes": "m", "hours": "h", "days": "d", "weeks": "w", "percent": "%"}
#: What says that a number has a unit: the key's name, or the beginning of its description.
HAS_UNIT = re.compile(
    r"(^|_)(hours|days|minutes|percent|timeout)\b|: (Seconds|Milliseconds|Minutes|Hours|Days"
    r"|Weeks|Months|MiB)\b|many (seconds|minutes|hours|days)"
)


def spellings(name: str, field: FieldInfo) -> Iterator[tuple[str, Any]]:
    """Yield what people may type for a key, and the usual value for it."""
    kind = field.rebuild_annotation()
    entry = shape.list_entry_type(kind)
    for word in shape.choices(entry or kind):
        for typed in (word.upper(), word.lower(), word.title()):
            yield (f"[{typed}]", [word]) if entry else (typed, word)
    if entry and not shape.section_model(entry) and name not in OF_FILES:
        fitting = [one for one in (*shape.choices(entry), *SAMPLES) if shape.accepts(entry, one)]
        assert fitting, f"add a sample for {name}"
        yield fitting[0], fitting[:1]
        if not shape.accepts(entry, f"{fitting[0]}, {fitting[0]}"):
            yield f"{fitting[0]}, {fitting[0]}", fitting[:1] * 2
    if {int, float} & set(shape.alternatives(kind)):
        number = next((n for n in (1, 20, 90, 443, 2000) if shape.accepts(kind, n)), None)
        units = shape.marks(kind, Unit)
        if number is not None:
            assert units or not HAS_UNIT.search(f"{name}: {field.description}"), f"{name}: no unit"
            yield f"'{number}'", number
            for unit in units:
                yield f"{number} {unit.name}", number
                yield f"{number}{SHORT.get(unit.name, unit.name)}", number
    for usual, typed in (("/srv/a", "/srv/a/"), ("02:30", "2:30"), ("2027-01", "2027-1")):
        if shape.marks(kind, StringConstraints) and shape.accepts(kind, usual):
            yield from [] if shape.accepts(kind, typed) else [(typed, usual)]


def test_every_key_takes_the_spellings_of_its_type() -> None:
    tried = 0
    for name, field in KEYS:
        cases = list(spellings(name, field))
        if not cases:
            continue
        kind = field.rebuild_annotation()
        model = create_model("One", key=(dict[str, create_model("Key", it=(kind, ...))], ...))
        text = "key:\n" + "".join(f"  k{n}:\n    it: {one}\n" for n, (one, _) in enumerate(cases))
        document = read_document(text, "site.yml", model)
        assert not document.problems
        for (typed, usual), found in zip(cases, document.data["key"].values(), strict=True):
            adapter = shape._adapter(kind)
            entry = shape.list_entry_type(kind)
            if entry and not shape.accepts(kind, usual):  # such as a pair
                adapter = shape._adapter(tuple[entry, ...])
            expected = adapter.validate_python(usual)
            assert adapter.validate_python(found["it"]) == expected, f"{name}: {typed}"
            tried += 1
    assert tried > 800


def test_hints_name_only_keys_that_exist() -> None:
    package = Path(__file__).parents[3] / "b2ct"
    dotted = re.compile(rf"(?<![\w./-])(?:{'|'.join(Site.model_fields)})(?:\.[a-zA-Z_<>]+)+\b")
    known = {name for name, _ in KEYS} | {
        "it",
        "up",
        "opennebula_node_apparmor",
    }  # words, a variable
    wrong = set()
    for file in (
        one
        for part in ("check", "derived", "load", "model")
        for one in package.glob(f"{part}/**/*.py")
    ):
        for node in ast.walk(ast.parse(file.read_text())):
            text = node.value if isinstance(node, ast.Constant) else None
            if not isinstance(text, str) or " " not in text:
                continue
            paths = [one for one in dotted.findall(text) if not one.endswith((".yml", ".md"))]
            wrong |= {one for one in paths if shape.type_at(tuple(one.split(".")))[0] is None}
            keys = re.findall(
                r"\b(?:write|add|set|remove)(?: for example)? '?\{?([a-z_]+):(?!//)", text
            )
            wrong |= set(keys) - known
    assert wrong == set()


# -- in a site

NFS = BASE + "nfs:\n  sw:\n    source: filer:/sw\n    mount: /srv/sw\n    {}\n"
APEL = (
    BASE + "usage:\n  apel:\n    site: A\n    server: a.example.org\n    since: 2027-1\n"
    "    organisations: {users: belle}\n    hepscore: {}\n"
)
RULE = "hardware.box.disk.rule"
MIRROR = base_with("      size: 960GB\n", "      size: 960GB\n      count: 2\n      raid: {}\n")
BACKUP = BASE + "backup:\n  repository: /srv/backups\n  hours: {}\n"


def fill(text: str, typed: str) -> str:
    head, _, tail = text.rpartition("{}")
    return f"{head}{typed}{tail}"


@pytest.mark.parametrize(
    ("text", "path", "expected"),
    [
        (base_with("type: nvme", "type: NVMe"), f"{RULE}.type", "nvme"),
        (base_with("size: 40GiB", "size: 40Gi"), "hardware.box.volumes.root.size", 40 << 30),
        (
            base_with("/var/lib/one", "/var/lib/one/"),
            "hardware.box.volumes.images.mount",
            "/var/lib/one",
        ),
        (
            base_with("active-backup", "Active_Backup"),
            "hardware.box.bonds.bond0.mode",
            "active-backup",
        ),
        (
            base_with("service: 10.20.0.21", "service: DHCP"),
            "nodes.node1.addresses.service.ipv4",
            "dhcp",
        ),
        *(
            (fill(MIRROR, level), "hardware.box.disk.raid", 1)
            for level in ("RAID1", "raid 1", "'1'")
        ),
        (fill(NFS, "options: ro,vers=4.2"), "nfs.sw.options", ["ro", "vers=4.2"]),
        (fill(NFS, "options: ['ro,hard', sync]"), "nfs.sw.options", ["ro", "hard", "sync"]),
        (fill(NFS, "nodes: Node1, control1"), "nfs.sw.nodes", ["node1", "control1"]),
        (fill(APEL, '"14.5"'), "usage.apel.hepscore", 14.5),
        (fill(APEL, "1"), "usage.apel.since", "2027-01"),
        (BASE + "backup: {repository: 'SFTP:Host:/Srv'}", "backup.repository", "sftp:Host:/Srv"),
        (
            base_with(f"[{SSH_KEY}]", f"{SSH_KEY}, at home"),
            "site.admins.0.ssh_keys",
            [f"{SSH_KEY}, at home"],
        ),
        (base_with("    - name: ada", "      name: ada"), "site.admins.0.name", "ada"),
        (
            BASE + "    kernel_arguments: quiet, splash",
            "nodes.node1.kernel_arguments",
            ["quiet", "splash"],
        ),
    ],
    ids=lambda one: one if isinstance(one, str) and len(one) < 50 else "",
)
def test_one_meaning_is_accepted(text: str, path: str, expected: Any) -> None:
    assert parsed_value(text, path) == expected


ROUTE = "      gateway: 10.20.0.1\n      routes: [{to: 10.50.0.0/16, gateway: 10.20.0.254}]\n"
LDAP = (
    BASE
    + "identity:\n  ldap:\n    servers: ldaps://a.example.org\n    base: dc=org\n    groups: {}"
)


@pytest.mark.parametrize(
    ("text", "end"),
    [
        (fill(NFS, "options: none"), "write [] or [none], whichever you mean"),
        (fill(NFS, "nodes: all"), "write each of them or [all], whichever you mean"),
        (base_with_opennebula("datastores: {default: {clusters: 'default, default'}}"),
         'write [default, default] or ["default, default"], whichever you mean'),
        (BASE + "    kernel_arguments: quiet,isolcpus=nohz,domain",
         'write [isolcpus=nohz, domain] or ["isolcpus=nohz,domain"], whichever you mean'),
        (base_with("ens1f0, ens1f1]", "ens1f0, ens1f1").replace("members: [", "members: "),
         "put a list in brackets: [ens1f0, ens1f1]"),
        (base_with("name: ada", "name: Ada"), "a letter first"),
        (base_with_opennebula("templates: {t: {attributes: {memory: 1}}}"), "write 'MEMORY'"),
        (fill(LDAP, "{cn=belle,ou=groups,dc=org: users}"),
         'put the key in quotes: "cn=belle,ou=groups,dc=org"'),
        (fill(LDAP, "{'cn=a,dc=org': users, cn=b,dc=org: users}"),
         'put the key in quotes: "cn=b,dc=org"'),
        (base_with("      gateway: 10.20.0.1\n", ROUTE), "write via in its place"),
        (base_with("type: nvme", "type: sas"), "choose from: any, hdd, nvme, ssd"),
        (base_with("type: nvme", "type: sdd"), "choose from: any, hdd, nvme, ssd"),
        (fill(BACKUP, "2 days"), "write the number of hours, such as 48"),
        (fill(BACKUP, "90m"), "write the number of hours"),
        (fill(APEL, "14,5"), "write 14.5"),
        (fill(APEL, "high"), "such as 2 or 14.5"),
        (fill(APEL, "0"), "write more than 0"),
    ],
    ids=lambda text: text[-30:],
)  # fmt: skip
def test_one_refusal_says_what_to_write(text: str, end: str) -> None:
    (problem,) = problems_in(text)
    assert problem.endswith(end)


def test_a_problem_in_the_only_entry_has_its_line(tmp_path: Path) -> None:
    text = base_with("    - name: ada", "      name: ada\n      shell: sh")
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith("11: site.admins[0].shell: unknown setting")


def test_an_nfs_url_keeps_its_meaning_and_fails_the_check(tmp_path: Path) -> None:
    text = BASE + "nfs: {sw: {source: 'nfs://filer.example.org/export/sw', mount: /srv/sw}}"
    (problem,) = check_report(tmp_path, text)["problems"]
    assert "; write filer.example.org:/export/sw, or" in problem
    assert read_site(tmp_path).site.nfs["sw"].server == "nfs"


def new_notes(folder: Path, text: str) -> list[str]:
    known = [note.partition(": ")[2] for note in notes_of(folder, BASE)]
    found = (note.partition(": ")[2] for note in notes_of(folder, text))
    assert not any(isinstance(note, Fault) for note in read_site(folder).notes)
    return [note for note in found if note not in known]


def of_nodes(control: str, node: str, text: str = BASE) -> str:
    return text.replace("SN0001", f"SN0001\n    {control}").replace("SN0002", f"SN0002\n    {node}")


OWN_CARD = "attach: {service: {device: eno1}}"
KEPT = base_with("/var/lib/one}", "/var/lib/one, keep: true}").replace("almalinux-9", "debian-13")
PROXY = base_with("  label: UNIT\n", "  label: UNIT\n  proxy: http://squid.example.org:3128\n")
ERASE = "disk: {erase: anything}"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (base_with("min_size: 900GB", "min_size: 800G"), "write 800GB, or 800GiB if you mean that"),
        (BASE + "    kernel_arguments: a=1, quiet", "the comma of a=1, goes to the kernel"),
        (of_nodes("building: hall-a", "building: Hall-A"), "'Hall-A' and 'hall-a' on line"),
        (BASE + "    volumes: {Swap: {purpose: swap, size: 1GiB}}", "'Swap' and 'swap' on line"),
        (base_with_opennebula("groups: {belle: {}, Belle: {}}"), "'Belle' and 'belle' on line"),
        (base_with_opennebula("groups: {Users: {}}"), "'Users' and 'users' of OpenNebula"),
        (of_nodes(OWN_CARD, OWN_CARD, KEPT), "the server cannot be installed again"),
        (of_nodes(ERASE, ERASE), "nodes.control1.disk.erase: everything on the disk is erased"
         " without a question (the same for node1);"),
        (PROXY + "cvmfs: {clients: hypervisor}", "CVMFS clients use only cache nodes"),
    ],
    ids=lambda text: text[-30:],
)  # fmt: skip
def test_a_note_stands_once(tmp_path: Path, text: str, words: str) -> None:
    found = new_notes(tmp_path, text)
    assert len([note for note in found if words in note]) == 1, found


def test_a_bare_letter_stays_binary(tmp_path: Path) -> None:
    assert (
        parsed_value(base_with("min_size: 900GB", "min_size: 800G"), f"{RULE}.min_size")
        == 800 << 30
    )
    assert new_notes(tmp_path, base_with("size: 40GiB", "size: 40G")) == []


def test_a_proxy_alone_gets_no_note(tmp_path: Path) -> None:
    assert new_notes(tmp_path, PROXY) == []

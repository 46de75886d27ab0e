"""Test that every setting accepts the unambiguous alternative spellings of its value."""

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


def walk_fields(
    annotation: Any, visited_models: set[type[BaseModel]]
) -> Iterator[tuple[str, FieldInfo]]:
    """Yield the name and field of every setting below a type, visiting each model once.

    A tuple's entry type is its first type argument, and a dict's is its second.
    """
    for alternative in shape.alternatives(annotation):
        if get_origin(alternative) in (dict, tuple):
            yield from walk_fields(
                get_args(alternative)[get_origin(alternative) is dict], visited_models
            )
        elif (model := shape.section_model(alternative)) and model not in visited_models:
            visited_models.add(model)
            for name, field in model.model_fields.items():
                yield name, field
                yield from walk_fields(field.annotation, visited_models)


ALL_FIELDS = [key for root in (Site, Settings) for key in walk_fields(root, set())]
#: Every list setting accepts one of these samples, unless its entries are choices or sections.
SAMPLES = (
    *("example.org", "node1", "192.0.2.1", "10de:20b5", "ada@example.org", "a.service", "443"),
    *("ldaps://example.org", "iqn.2020-01.org.example", "http://example.org/cvmfs/@fqrn@", SSH_KEY),
    "192.0.2.0/24",
)
PEM_LIST_SETTINGS = {"trust", "keys"}  # their entries are PEM certificates and keys
UNIT_SYMBOLS = {
    "seconds": "s",
    "minutes": "m",
    "hours": "h",
    "days": "d",
    "weeks": "w",
    "percent": "%",
}
#: Matches a setting whose name or description implies that its number has a unit.
IMPLIES_UNIT_RE = re.compile(
    r"(^|_)(hours|days|minutes|percent|timeout)\b|: (Seconds|Milliseconds|Minutes|Hours|Days"
    r"|Weeks|Months|MiB)\b|many (seconds|minutes|hours|days)"
)


def spellings(name: str, field: FieldInfo) -> Iterator[tuple[str, Any]]:
    """Yield pairs of a spelling that users may type for a setting and its canonical value.

    They cover the case of choices, lists without brackets, quoted numbers, numbers with units, and
    short forms of paths, times and months. The field's type decides which apply.
    """
    annotation = field.rebuild_annotation()
    entry_type = shape.list_entry_type(annotation)
    for choice in shape.choices(entry_type or annotation):
        for spelling in (choice.upper(), choice.lower(), choice.title()):
            yield (f"[{spelling}]", [choice]) if entry_type else (spelling, choice)
    if entry_type and not shape.section_model(entry_type) and name not in PEM_LIST_SETTINGS:
        valid_entries = [
            sample
            for sample in (*shape.choices(entry_type), *SAMPLES)
            if shape.accepts(entry_type, sample)
        ]
        assert valid_entries, f"add a sample for {name}"
        yield valid_entries[0], valid_entries[:1]
        if not shape.accepts(entry_type, f"{valid_entries[0]}, {valid_entries[0]}"):
            yield f"{valid_entries[0]}, {valid_entries[0]}", valid_entries[:1] * 2
    if {int, float} & set(shape.alternatives(annotation)):
        number = next((n for n in (1, 20, 90, 443, 2000) if shape.accepts(annotation, n)), None)
        units = shape.marks(annotation, Unit)
        if number is not None:
            assert units or not IMPLIES_UNIT_RE.search(f"{name}: {field.description}"), (
                f"{name}: no unit"
            )
            yield f"'{number}'", number
            for unit in units:
                yield f"{number} {unit.name}", number
                yield f"{number}{UNIT_SYMBOLS.get(unit.name, unit.name)}", number
    for canonical, spelling in (("/srv/a", "/srv/a/"), ("02:30", "2:30"), ("2027-01", "2027-1")):
        if shape.marks(annotation, StringConstraints) and shape.accepts(annotation, canonical):
            yield from [] if shape.accepts(annotation, spelling) else [(spelling, canonical)]


def test_every_setting_accepts_alternative_spellings_of_its_type() -> None:
    """Each setting's spellings are parsed with a small model that has only that setting's type."""
    checked_count = 0
    for name, field in ALL_FIELDS:
        cases = list(spellings(name, field))
        if not cases:
            continue
        annotation = field.rebuild_annotation()
        model = create_model("One", key=(dict[str, create_model("Key", it=(annotation, ...))], ...))
        text = "key:\n" + "".join(
            f"  k{n}:\n    it: {spelling}\n" for n, (spelling, _) in enumerate(cases)
        )
        document = read_document(text, "site.yml", model)
        assert not document.problems
        for (spelling, canonical), parsed in zip(cases, document.data["key"].values(), strict=True):
            adapter = shape._adapter(annotation)
            entry_type = shape.list_entry_type(annotation)
            # for example, a tuple of fixed length
            if entry_type and not shape.accepts(annotation, canonical):
                adapter = shape._adapter(tuple[entry_type, ...])
            expected = adapter.validate_python(canonical)
            assert adapter.validate_python(parsed["it"]) == expected, f"{name}: {spelling}"
            checked_count += 1
    assert checked_count > 800


def test_hints_in_source_name_only_settings_that_exist() -> None:
    """Scan string literals for dotted setting paths and for advice such as ``write name:``."""
    package = Path(__file__).parents[3] / "b2ct"
    dotted_path_re = re.compile(
        rf"(?<![\w./-])(?:{'|'.join(Site.model_fields)})(?:\.[a-zA-Z_<>]+)+\b"
    )
    known_names = {name for name, _ in ALL_FIELDS} | {
        "it",
        "up",
        "opennebula_node_apparmor",
    }  # two ordinary words and an Ansible variable
    unknown_names = set()
    for file in (
        source_file
        for subpackage in ("check", "derived", "load", "model")
        for source_file in package.glob(f"{subpackage}/**/*.py")
    ):
        for node in ast.walk(ast.parse(file.read_text())):
            text = node.value if isinstance(node, ast.Constant) else None
            if not isinstance(text, str) or " " not in text:
                continue
            paths = [
                path for path in dotted_path_re.findall(text) if not path.endswith((".yml", ".md"))
            ]
            unknown_names |= {
                path for path in paths if shape.type_at(tuple(path.split(".")))[0] is None
            }
            keys = re.findall(
                r"\b(?:write|add|set|remove)(?: for example)? '?\{?([a-z_]+):(?!//)", text
            )
            unknown_names |= set(keys) - known_names
    assert unknown_names == set()


# -- in a site

NFS = BASE + "nfs:\n  sw:\n    source: filer:/sw\n    mount: /srv/sw\n    {}\n"
APEL = (
    BASE + "usage:\n  apel:\n    site: A\n    server: a.example.org\n    since: 2027-1\n"
    "    organisations: {users: belle}\n    hepscore: {}\n"
)
RULE = "hardware.box.disk.rule"
MIRROR = base_with("      size: 960GB\n", "      size: 960GB\n      count: 2\n      raid: {}\n")
BACKUP = BASE + "backup:\n  repository: /srv/backups\n  hours: {}\n"


def fill_placeholder(text: str, spelling: str) -> str:
    """Replace the last ``{}`` in a site text with ``spelling``."""
    head, _, tail = text.rpartition("{}")
    return f"{head}{spelling}{tail}"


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
            (fill_placeholder(MIRROR, level), "hardware.box.disk.raid", 1)
            for level in ("RAID1", "raid 1", "'1'")
        ),
        (fill_placeholder(NFS, "options: ro,vers=4.2"), "nfs.sw.options", ["ro", "vers=4.2"]),
        (
            fill_placeholder(NFS, "options: ['ro,hard', sync]"),
            "nfs.sw.options",
            ["ro", "hard", "sync"],
        ),
        (fill_placeholder(NFS, "nodes: Node1, control1"), "nfs.sw.nodes", ["node1", "control1"]),
        (fill_placeholder(APEL, '"14.5"'), "usage.apel.hepscore", 14.5),
        (fill_placeholder(APEL, "1"), "usage.apel.since", "2027-01"),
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
    ids=lambda param: param if isinstance(param, str) and len(param) < 50 else "",
)
def test_unambiguous_spelling_is_normalized(text: str, path: str, expected: Any) -> None:
    assert parsed_value(text, path) == expected


ROUTE = "      gateway: 10.20.0.1\n      routes: [{to: 10.50.0.0/16, gateway: 10.20.0.254}]\n"
LDAP = (
    BASE
    + "identity:\n  ldap:\n    servers: ldaps://a.example.org\n    base: dc=org\n    groups: {}"
)


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        (fill_placeholder(NFS, "options: none"), "write [] or [none], whichever you mean"),
        (fill_placeholder(NFS, "nodes: all"), "write each of them or [all], whichever you mean"),
        (base_with_opennebula("datastores: {default: {clusters: 'default, default'}}"),
         'write [default, default] or ["default, default"], whichever you mean'),
        (BASE + "    kernel_arguments: quiet,isolcpus=nohz,domain",
         'write [isolcpus=nohz, domain] or ["isolcpus=nohz,domain"], whichever you mean'),
        (base_with("ens1f0, ens1f1]", "ens1f0, ens1f1").replace("members: [", "members: "),
         "put a list in brackets: [ens1f0, ens1f1]"),
        (base_with("name: ada", "name: Ada"), "a letter first"),
        (base_with_opennebula("templates: {t: {attributes: {memory: 1}}}"), "write 'MEMORY'"),
        (fill_placeholder(LDAP, "{cn=belle,ou=groups,dc=org: users}"),
         'put the key in quotes: "cn=belle,ou=groups,dc=org"'),
        (fill_placeholder(LDAP, "{'cn=a,dc=org': users, cn=b,dc=org: users}"),
         'put the key in quotes: "cn=b,dc=org"'),
        (base_with("      gateway: 10.20.0.1\n", ROUTE), "write via in its place"),
        (base_with("type: nvme", "type: sas"), "choose from: any, hdd, nvme, ssd"),
        (base_with("type: nvme", "type: sdd"), "choose from: any, hdd, nvme, ssd"),
        (fill_placeholder(BACKUP, "2 days"), "write the number of hours, such as 48"),
        (fill_placeholder(BACKUP, "90m"), "write the number of hours"),
        (fill_placeholder(APEL, "14,5"), "write 14.5"),
        (fill_placeholder(APEL, "high"), "such as 2 or 14.5"),
        (fill_placeholder(APEL, "0"), "write more than 0"),
    ],
    ids=lambda text: text[-30:],
)  # fmt: skip
def test_rejected_spelling_gets_one_message_with_the_fix(text: str, hint: str) -> None:
    (problem,) = problems_in(text)
    assert problem.endswith(hint)


def test_error_in_list_entry_written_without_dash_has_its_line(tmp_path: Path) -> None:
    text = base_with("    - name: ada", "      name: ada\n      shell: sh")
    (problem,) = problems_of(tmp_path, text)
    assert problem.startswith("11: site.admins[0].shell: unknown setting")


def test_nfs_url_loads_as_server_nfs_and_fails_the_check(tmp_path: Path) -> None:
    """An ``nfs://`` URL parses as host:path with the host "nfs"; ``b2ct check`` gives the fix."""
    text = BASE + "nfs: {sw: {source: 'nfs://filer.example.org/export/sw', mount: /srv/sw}}"
    (problem,) = check_report(tmp_path, text)["problems"]
    assert "; write filer.example.org:/export/sw, or" in problem
    assert read_site(tmp_path).site.nfs["sw"].server == "nfs"


def notes_beyond_base(folder: Path, text: str) -> list[str]:
    """Return the notes, without line numbers, that this site gets and the base site does not."""
    base_notes = [note.partition(": ")[2] for note in notes_of(folder, BASE)]
    site_notes = (note.partition(": ")[2] for note in notes_of(folder, text))
    assert not any(isinstance(note, Fault) for note in read_site(folder).notes)
    return [note for note in site_notes if note not in base_notes]


def with_node_settings(control1_line: str, node1_line: str, text: str = BASE) -> str:
    """Return the site text with one more line for control1 and one for node1."""
    return text.replace("SN0001", f"SN0001\n    {control1_line}").replace(
        "SN0002", f"SN0002\n    {node1_line}"
    )


OWN_NIC = "attach: {service: {device: eno1}}"
KEPT_VOLUME_SITE = base_with("/var/lib/one}", "/var/lib/one, keep: true}").replace(
    "almalinux-9", "debian-13"
)
PROXY_SITE = base_with("  label: UNIT\n", "  label: UNIT\n  proxy: http://squid.example.org:3128\n")
ERASE = "disk: {erase: anything}"


@pytest.mark.parametrize(
    ("text", "fragment"),
    [
        (base_with("min_size: 900GB", "min_size: 800G"), "write 800GB, or 800GiB if you mean that"),
        (BASE + "    kernel_arguments: a=1, quiet", "the comma of a=1, goes to the kernel"),
        (with_node_settings("building: hall-a", "building: Hall-A"),
         "'Hall-A' and 'hall-a' on line"),
        (BASE + "    volumes: {Swap: {purpose: swap, size: 1GiB}}", "'Swap' and 'swap' on line"),
        (base_with_opennebula("groups: {belle: {}, Belle: {}}"), "'Belle' and 'belle' on line"),
        (base_with_opennebula("groups: {Users: {}}"), "'Users' and 'users' of OpenNebula"),
        (with_node_settings(OWN_NIC, OWN_NIC, KEPT_VOLUME_SITE),
         "the server cannot be installed again"),
        (with_node_settings(ERASE, ERASE), "nodes.control1.disk.erase: everything on the disk is"
         " erased without a question (the same for node1);"),
        (PROXY_SITE + "cvmfs: {clients: hypervisor}", "CVMFS clients use only cache nodes"),
    ],
    ids=lambda text: text[-30:],
)  # fmt: skip
def test_suspicious_value_gets_exactly_one_note(tmp_path: Path, text: str, fragment: str) -> None:
    added_notes = notes_beyond_base(tmp_path, text)
    assert len([note for note in added_notes if fragment in note]) == 1, added_notes


def test_size_suffix_g_means_gib(tmp_path: Path) -> None:
    """For a volume's size, the suffix G does not even get a note from ``b2ct check``."""
    assert (
        parsed_value(base_with("min_size: 900GB", "min_size: 800G"), f"{RULE}.min_size")
        == 800 << 30
    )
    assert notes_beyond_base(tmp_path, base_with("size: 40GiB", "size: 40G")) == []


def test_a_proxy_alone_gets_no_note(tmp_path: Path) -> None:
    """``site.proxy`` gets a note only together with CVMFS clients, which do not use it."""
    assert notes_beyond_base(tmp_path, PROXY_SITE) == []

"""Test that each syntax or schema error in site.yml is reported with its line and a remedy."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.errors import B2ctError, ProblemsError
from b2ct.load import load_site
from tests.support.sites.site_texts import BASE, SSH_KEY, InvalidCase, alter_site_text, problems_of

ERROR_CASES = [
    InvalidCase(
        "missing_plugin",
        "plugin: b2ct.cloud.site\nsite:",
        "site: #!",
        "the line that makes this file an Ansible inventory is missing;"
        " add 'plugin: b2ct.cloud.site' at the top",
    ),
    InvalidCase(
        "unknown_key",
        "  keyboard: it",
        "  keybord: it #!",
        "site.keybord: unknown setting 'keybord'; did you mean 'keyboard'?",
    ),
    InvalidCase(
        "unknown_section",
        "install:",
        "walrus: {} #!\ninstall:",
        "walrus: unknown setting 'walrus'; see docs/reference/site.md for the settings",
    ),
    InvalidCase(
        "misspelt_required_key_is_told_once",
        "    roles: [control]",
        "    role: [control] #!",
        "nodes.control1.role: unknown setting 'role'; did you mean 'roles'?",
    ),
    InvalidCase(
        "key_in_the_wrong_section",
        "    vlan: 30",
        "    vlan: 30\n    gateway: 10.30.0.1 #!",
        "networks.private.gateway: setting 'gateway' does not belong here;"
        " write it as networks.<name>.ipv4.gateway or networks.<name>.ipv6.gateway",
    ),
    InvalidCase(
        "missing_required",
        "  time_servers: [ntp.example.org]\n",
        "",
        "site.time_servers: is missing; add it: NTP servers, names or addresses",
    ),
    InvalidCase(
        "empty_section",
        "install:\n  release: almalinux-9",
        "install: #!",
        "install: is empty; give a value",
    ),
    InvalidCase(
        "mac_malformed",
        '"52:54:00:20:00:11"',
        '"52:54:00:20:00" #!\n      ',
        "nodes.control1.macs.eno1: '52:54:00:20:00' is not a MAC address;"
        " write it like 52:54:00:12:34:56",
    ),
    InvalidCase(
        "address_malformed",
        "service: 10.20.0.11",
        "service: 10.20.0.256 #!\n      ",
        "nodes.control1.addresses.service: '10.20.0.256' is not an IP address;"
        " write it like 10.20.0.11",
    ),
    InvalidCase(
        "address_with_prefix",
        "service: 10.20.0.11",
        "service: 10.20.0.11/24 #!\n      ",
        "nodes.control1.addresses.service: '10.20.0.11/24' has a prefix length; write the address"
        " alone, the network defines the length",
    ),
    InvalidCase(
        "address_misspelt_dhcp",
        "service: 10.20.0.11",
        "service: {ipv4: dchp} #!\n      ",
        "nodes.control1.addresses.service.ipv4: 'dchp' is not an address; write one like"
        " 10.20.0.11, or dhcp",
    ),
    InvalidCase(
        "address_of_the_other_kind",
        "service: 10.20.0.11",
        "service: {ipv6: 10.20.0.11} #!\n      ",
        "nodes.control1.addresses.service.ipv6: 10.20.0.11 is an IPv4 address;"
        " write one like 2001:db8::11",
    ),
    InvalidCase(
        "address_as_number",
        "gateway: 10.20.0.1",
        "gateway: 10 #!",
        "networks.service.ipv4.gateway: '10' is not an IPv4 address; write it like 10.20.0.11",
    ),
    InvalidCase(
        "subnet_with_host_bits",
        "subnet: 10.30.0.0/16",
        "subnet: 10.30.1.0/16 #!",
        "networks.private.ipv4.subnet: 10.30.1.0/16 has host bits set; the subnet is 10.30.0.0/16",
    ),
    InvalidCase(
        "subnet_without_prefix",
        "subnet: 10.30.0.0/16",
        "subnet: 10.30.0.0 #!",
        "networks.private.ipv4.subnet: '10.30.0.0' has no prefix length;"
        " write a subnet like 10.20.0.0/24",
    ),
    InvalidCase(
        "role_misspelt",
        "roles: [hypervisor]",
        "roles: [hypervisr] #!",
        "nodes.node1.roles[0]: 'hypervisr' is not a valid value; did you mean 'hypervisor'?",
    ),
    InvalidCase(
        "role_no_list",
        "roles: [hypervisor]",
        "roles: {hypervisor: true} #!",
        "nodes.node1.roles: this must be a list, not a mapping; begin each entry with '- '",
    ),
    InvalidCase(
        "no_roles",
        "roles: [hypervisor]",
        "roles: [] #!",
        "nodes.node1.roles: has no entries; give at least 1",
    ),
    InvalidCase(
        "release_unknown",
        "release: almalinux-9",
        "release: almalinux-99 #!",
        "install.release: 'almalinux-99' is not a valid value; did you mean 'almalinux-9'?",
    ),
    InvalidCase(
        "scalar_for_section",
        "    disk:\n      rule: {type: nvme, min_size: 900GB}\n      size: 960GB",
        "    disk: sda #!",
        "hardware.box.disk: this must be a section of 'key: value' lines, not 'sda';"
        " write {device: sda, consent_to_unstable_name: true}",
    ),
    InvalidCase(
        "size_without_unit",
        "root: {size: 40GiB",
        "root: {size: 40 #!\n       ",
        "hardware.box.volumes.root.size: 40 has no unit; write for example 40GiB or 40MiB, or"
        " write rest for the remaining space",
    ),
    InvalidCase(
        "size_misspelt",
        "size: rest,",
        "size: rset, #!\n       ",
        "hardware.box.volumes.images.size: 'rset' is not a size; write a number with a unit, such"
        " as 40GiB or 480GB, or write rest for the remaining space",
    ),
    InvalidCase(
        "truth_value_for_number",
        "vlan: 30",
        "vlan: yes #!",
        "networks.private.vlan: this is a truth value; write a whole number",
    ),
    InvalidCase(
        "number_too_large",
        "vlan: 30",
        "vlan: 4095 #!",
        "networks.private.vlan: '4095' is too large; the maximum is 4094",
    ),
    InvalidCase(
        "mtu_too_small_for_ipv6",
        "    vlan: 30",
        "    mtu: 1000 #!",
        "networks.private.mtu: '1000' is too small; the minimum is 1280",
    ),
    InvalidCase(
        "number_is_a_word",
        "vlan: 30",
        "vlan: thirty #!",
        "networks.private.vlan: 'thirty' is not a whole number; write digits only",
    ),
    InvalidCase(
        "truth_value_is_a_word",
        "release: almalinux-9",
        "release: almalinux-9\n  allow_legacy: maybe #!",
        "install.allow_legacy: 'maybe' is neither true nor false; write true or false",
    ),
    InvalidCase(
        "host_name_with_dot",
        "  node1:",
        "  node1.example.org: #!",
        "nodes.node1.example.org: 'node1.example.org' has a dot;"
        " write the short name; the domain stands in site.domain",
    ),
    InvalidCase(
        "section_name",
        "      private: {device: bond0",
        "      Private: {device: bond0 #!\n       ",
        "hardware.box.attach.Private: 'Private' is not a valid name here; write 'private'",
    ),
    InvalidCase(
        "pattern",
        "    - name: ada",
        "    - name: Ada #!",
        "site.admins[0].name: 'Ada' is not valid; write a login name:"
        " lower-case letters, digits, -, _ and inner dots, 32 at most, a letter first",
    ),
    InvalidCase(
        "label_too_long",
        "label: UNIT",
        "label: UNIT-TORINO-1 #!",
        "site.label: volume label 'UNIT-TORINO-1' has 13 characters, FAT allows 11; shorten it",
    ),
    InvalidCase(
        "label_not_fat",
        "label: UNIT",
        "label: unit* #!",
        "site.label: volume label 'unit*' is not valid on FAT; use capital letters, digits, - and"
        " _",
    ),
    InvalidCase(
        "ssh_key_cut",
        SSH_KEY,
        SSH_KEY[:40] + " #!\n       ",
        "site.admins[0].ssh_keys[0]: this ssh public key is cut or altered;"
        " copy the .pub file's line",
    ),
    InvalidCase(
        "ssh_key_of_something_else",
        SSH_KEY,
        "my key #!\n       ",
        "site.admins[0].ssh_keys[0]: this is not an ssh public key; paste the line of an id_*.pub"
        " file",
    ),
    InvalidCase(
        "tab_in_a_name",
        "    - name: ada",
        '    - name: ada\n      full_name: "Ada\\tExample" #!',
        "site.admins[0].full_name: 'Ada\\tExample' is not valid; write a name on one line,"
        " without tab, colon, double quotes, braces, $, ` and backslash",
    ),
    InvalidCase(
        "braces_in_a_name",
        "    - name: ada",
        '    - name: ada\n      full_name: "Ada @{disk}" #!',
        "site.admins[0].full_name: 'Ada @{disk}' is not valid; write a name on one line,"
        " without tab, colon, double quotes, braces, $, ` and backslash",
    ),
    InvalidCase(
        "braces_in_the_comment_of_a_key",
        f"ssh_keys: [{SSH_KEY}]",
        f'ssh_keys: ["{SSH_KEY} {{{{x}}}}"] #!',
        "site.admins[0].ssh_keys[0]: the comment of this ssh key, 'ada {{x}}', holds braces or"
        " control characters; write another comment, such as your name",
    ),
    InvalidCase(
        "mark_of_a_template_in_an_address",
        "  release: almalinux-9",
        "  release: almalinux-9\n  mirrors: {almalinux-9: {url: 'https://x.org/{{ release }}'}} #!",
        "install.mirrors.almalinux-9.url: 'https://x.org/{{ release }}' has '{', which is not"
        " allowed in web addresses; write it without",
    ),
    InvalidCase(
        "unknown_gap_in_the_address_of_a_repository",
        "  release: almalinux-9",
        "  release: almalinux-9\n  repositories:\n"
        "    - {name: x, gpg_key: 'https://x.org/{major}', url: 'https://x.org/@{disk}'} #!",
        "install.repositories[0].url: nothing replaces {disk} in 'https://x.org/@{disk}'; write"
        " its value instead",
    ),
    InvalidCase(
        "release_without_its_full_name",
        "release: almalinux-9",
        "release: centos-9 #!",
        "install.release: 'centos-9' is not a valid value; did you mean 'centos-stream-9'?",
    ),
    InvalidCase(
        "release_that_had_successors",
        "release: almalinux-9",
        "release: centos #!",
        "install.release: 'centos' is not a valid value; choose from: almalinux-10, almalinux-8,"
        " almalinux-9, centos-stream-10, centos-stream-9, debian-12, debian-13, rocky-10, rocky-8,"
        " rocky-9",
    ),
    InvalidCase(
        "typographic_quotes",
        'macs: {eno1: "52:54:00:20:01:11"',
        "macs: {eno1: \u201c52:54:00:20:01:11\u201d",
        'these are typographic quotes, which YAML reads as part of the text; write " instead',
    ),
    InvalidCase(
        "non_breaking_blank_in_the_indentation",
        "  keyboard: it",
        "\u00a0 keyboard: it #!",
        "this line has a non-breaking or invisible space, which YAML reads as a letter; type the"
        " line again with ordinary spaces",
    ),
    InvalidCase(
        "non_breaking_blank_after_a_colon",
        "{service: 10.20.0.21}",
        "{service:\u00a010.20.0.21} #!",
        "this line has a non-breaking or invisible space, which YAML reads as a letter; type the"
        " line again with ordinary spaces",
    ),
    InvalidCase(
        "conflict_of_git",
        "install:\n  release: almalinux-9\n",
        "<<<<<<< HEAD#!\ninstall:\n  release: almalinux-9\n=======\ninstall:\n"
        "  release: debian-13\n>>>>>>> other\n",
        "an unresolved git merge conflict begins here; keep one of the two versions, and remove"
        " the lines of <<<<<<<, ======= and >>>>>>>",
    ),
    InvalidCase(
        "no_blank_after_a_colon",
        "{service: 10.20.0.21}",
        "{service:10.20.0.21} #!",
        "a space is missing after the colon of 'service'; write 'service: …'",
    ),
    InvalidCase(
        "secret_in_the_site_file",
        "install:",
        "vault_root_password: !vault x #!\ninstall:",
        "an encrypted value does not belong in this file; put secrets into vault.yml beside it",
    ),
    InvalidCase(
        "repository_without_tls",
        "  release: almalinux-9",
        "  release: almalinux-9\n  repositories:\n"
        "    - {name: x, gpg_key: 'https://x.org/key', url: 'http://x.org'} #!",
        "install.repositories[0].url: 'http://x.org' is not encrypted; write https://",
    ),
    InvalidCase(
        "node_given_twice",
        "  node1:",
        "  control1: #!",
        "nodes: 'control1' is given twice, first on line 45; rename or remove one of them",
    ),
]


@pytest.mark.parametrize(
    "nodes_yaml",
    [
        "  - control1:\n      roles: [control]\n",
        "  - name: control1\n    roles: [control]\n",
        "  - control1\n  - node1\n",
    ],
)
def test_nodes_written_as_a_list_are_rejected_with_hint(nodes_yaml: str, tmp_path: Path) -> None:
    text = BASE[: BASE.index("nodes:\n")] + "nodes:\n" + nodes_yaml
    (message,) = problems_of(tmp_path, text)
    assert message.endswith(
        " nodes: this must not be a list: each entry has a name;"
        " write 'control1:' without '- ', and indent what belongs to it"
    )


def test_non_breaking_space_inside_a_value_is_kept(tmp_path: Path) -> None:
    text = BASE.replace("    - name: ada", "    - name: ada\n      full_name: Ada\u00a0Example")
    (tmp_path / "site.yml").write_text(text)
    assert load_site(tmp_path).site.admins[0].full_name == "Ada\u00a0Example"


def test_tabs_in_ssh_key_are_normalized_to_spaces(tmp_path: Path) -> None:
    key_with_tabs = SSH_KEY.replace(" ", "\\t")
    (tmp_path / "site.yml").write_text(BASE.replace(f"[{SSH_KEY}]", f'["{key_with_tabs}"]'))
    assert load_site(tmp_path).site.admins[0].ssh_keys == (SSH_KEY,)


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case.name)
def test_each_error_is_reported_once_with_its_line(case: InvalidCase, tmp_path: Path) -> None:
    """Each case edits the base site; ``#!`` in its new text marks the line to be reported."""
    text, line = alter_site_text(case.old, case.new)
    expected = f"{line}: {case.message}"
    messages = problems_of(tmp_path, text)
    if not line:  # a missing setting is reported at the line of its section, so ignore the line
        messages = [message.partition(": ")[2] for message in messages]
        expected = case.message
    assert expected in messages
    # One error must not cause follow-up messages; only one case really contains two errors.
    assert len(messages) == (2 if case.name == "secret_in_the_site_file" else 1), messages


def test_unaltered_base_site_loads_from_folder_or_file(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(BASE)
    site = load_site(tmp_path)
    assert list(site.nodes) == ["control1", "node1"]
    assert load_site(tmp_path / "site.yml") == site


def test_example_site_loads() -> None:
    assert load_site(Path(__file__).parents[3] / "inventories" / "example").site.name == "example"


def test_all_errors_are_reported_in_one_run(tmp_path: Path) -> None:
    text = BASE
    cases_by_name = {case.name: case for case in ERROR_CASES}
    names = ("role_misspelt", "label_not_fat", "number_too_large", "address_as_number")
    for name in names:
        assert cases_by_name[name].old in text
        text = text.replace(cases_by_name[name].old, cases_by_name[name].new)
    assert len(problems_of(tmp_path, text)) == len(names)


def test_anchors_and_merge_keys_work(tmp_path: Path) -> None:
    text = BASE.replace("  box:\n", "  box: &box\n").replace(
        "nodes:\n", "  other:\n    <<: *box\n    nics: [eno9]\nnodes:\n"
    )
    (tmp_path / "site.yml").write_text(text)
    site = load_site(tmp_path)
    assert site.hardware["other"].volumes == site.hardware["box"].volumes
    assert site.hardware["other"].nics == ("eno9",)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "the file is empty; create a site with: b2ct new SITE"),
        ("# nothing\n", "the file is empty; create a site with: b2ct new SITE"),
        (
            "- a\n",
            "1: this is not a site file: it has no sections; begin with 'plugin: b2ct.cloud.site'",
        ),
        (
            "x",
            "1: this is not a site file: it has no sections; begin with 'plugin: b2ct.cloud.site'",
        ),
    ],
)
def test_empty_or_non_mapping_file_is_rejected_with_hint(
    text: str, expected: str, tmp_path: Path
) -> None:
    assert [message.strip() for message in problems_of(tmp_path, text)] == [expected]


@pytest.mark.parametrize(
    ("make_path", "message", "hint"),
    [
        (lambda path: path / "nowhere", "does not exist", "b2ct new nowhere"),
        (lambda path: path, "does not exist", "b2ct new"),
        (lambda path: path / "torinp", "does not exist", "torino?"),
        (lambda _path: Path("/dev/zero"), "is not a regular file", "site.yml"),
    ],
)
def test_missing_or_irregular_site_file_is_reported_with_hint(
    make_path, message: str, hint: str, tmp_path: Path
) -> None:
    (tmp_path / "torino").mkdir()
    (tmp_path / "torino" / "site.yml").write_text(BASE)
    with pytest.raises(B2ctError) as caught:
        load_site(make_path(tmp_path))
    assert message in caught.value.message
    assert hint in caught.value.hint
    assert not isinstance(caught.value, ProblemsError)


def test_a_huge_file_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "site.yml"
    with file.open("wb") as stream:
        stream.truncate(33 << 20)
    with pytest.raises(B2ctError, match="larger than 32 MiB"):
        load_site(file)

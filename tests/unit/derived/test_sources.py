"""Install media and roles use the same package repositories, in the upstream layout."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
import yaml

from b2ct.errors import B2ctError, Fault
from b2ct.image.workers.debian import RELEASE, build_worker
from b2ct.image.workers.el import worker_kickstart
from b2ct.inventory import Secret, inventory, needed_secrets
from b2ct.load import load_site, read_site
from b2ct.load.vault import Secrets
from b2ct.model import RELEASES, Release, ReleaseId
from b2ct.model.opennebula.lines import LINES
from b2ct.render import render_all, render_site
from b2ct.text.redact import Redactor
from iso_builder.progress import silent
from tests.opennebula.build import UPSTREAM_FOLDERS
from tests.opennebula.content import CONFIGURATIONS, packages
from tests.support.sites.cloud_sites import check_site, write_site
from tests.support.sites.package_sources import installer_texts, site_text_with, write_and_load
from tests.support.sites.site_texts import BASE, notes_of

pytestmark = pytest.mark.integration

CURRENT_RELEASES = [release for release in RELEASES.values() if not release.legacy]
EXAMPLE = Path(__file__).parents[3] / "inventories/example/site.yml"
TOKEN = "not-a-real-token"
CACHE_NODE = """\
  cache1:
    roles: [cache]
    hardware: box
    release: debian-13
    macs: {eno1: "52:54:00:20:02:11", ens1f0: "52:54:00:20:02:12", ens1f1: "52:54:00:20:02:13"}
    addresses: {service: 10.20.0.31}
"""


def notes_about(all_notes: list[str], subject: str = "opennebula.version") -> list[str]:
    """Return the text of the notes that concern the setting ``subject``."""
    return [note.partition(f"{subject}: ")[2] for note in all_notes if f" {subject}: " in note]


def upstream_folder(release: Release) -> str:
    """Return this OS release's folder in OpenNebula's package repository."""
    major = release.major
    return f"Debian/{major}" if release.suite else f"AlmaLinux/{major}/x86_64"


@pytest.mark.parametrize("version", UPSTREAM_FOLDERS)
@pytest.mark.parametrize("release", CURRENT_RELEASES, ids=lambda release: release.id.value)
def test_roles_and_precheck_use_only_published_opennebula_repositories(
    release: Release, version: str, tmp_path: Path
) -> None:
    """If upstream has no packages for this OS, `b2ct check` suggests a version that has them.

    Otherwise the roles and the precheck get the upstream URL, and the installers do not.
    """
    content = site_text_with(release.id, f"version: '{version}'")
    if upstream_folder(release) not in UPSTREAM_FOLDERS[version]:
        (tmp_path / "site.yml").write_text(content)
        (problem,), _ = check_site(tmp_path / "site.yml")
        assert f"OpenNebula {version} has no public packages for {release.title}," in problem
        suggested_version = re.search(r'write version: "(.*?)"', problem)[1]
        assert upstream_folder(release) in UPSTREAM_FOLDERS[suggested_version]
        return
    assert notes_about(notes_of(tmp_path, content)) == []
    site = load_site(tmp_path)
    address = f"https://downloads.opennebula.io/repo/{version}/{upstream_folder(release)}"
    index = "dists/stable/Release" if release.suite else "repodata/repomd.xml"
    hosts = inventory(site).host_variables
    for name, role in (("control1", "frontend"), ("node1", "node")):
        assert hosts[name][f"opennebula_{role}_repository"] == address
        assert f"{address}/{index}" in hosts[name]["precheck_repositories"]
    for medium in installer_texts(site, "node1"):
        assert "opennebula.io" not in medium, "no installer checks the key's fingerprint"


@pytest.mark.parametrize("version", LINES)
def test_release_line_table_matches_opennebula_packages(version: str) -> None:
    """b2ct's table of ports, settings and units must match each version's upstream packages."""
    line = LINES[version]
    files = CONFIGURATIONS[version]
    for service in line.services:
        content = yaml.safe_load(files[service.file])
        section = content[service.section] if service.section else content
        assert service.key in section
        assert service.port == section.get(":port", section.get("port"))
    assert ("GRPC_LISTEN_ADDRESS" in line.listen_settings) == ("GRPC" in files["oned.conf"])
    packages_by_name = {package.name: package for package in packages(version)}
    units = {unit for name in line.frontend_packages for unit in packages_by_name[name].units}
    assert {f"{unit}.service" for unit in (*line.units, "opennebula-hem")} == units
    assert set(line.node_packages) <= set(packages_by_name)


def test_opennebula_version_defaults_to_7_0_with_a_note(tmp_path: Path) -> None:
    assert write_and_load(tmp_path, BASE).opennebula.version == "7.0"
    (note,) = read_site(tmp_path).notes
    assert note.message == "opennebula.version: it is not set, so the site gets OpenNebula 7.0"


@pytest.mark.parametrize(
    ("opennebula_yaml", "note"),
    [
        ("version: '7.6'", "b2ct does not know OpenNebula 7.6, and sets it up like 7.4"),
        ("version: '7.10'", "b2ct does not know OpenNebula 7.10"),
        ("version: '7.0', repository: 'https://m.example.org'", "check that your repository has"),
        ("version: '7.3', repository: 'https://m.example.org'", "has no release line 7.3"),
    ],
)
def test_unknown_version_or_custom_repository_gets_a_note(
    opennebula_yaml: str, note: str, tmp_path: Path
) -> None:
    (actual,) = notes_about(notes_of(tmp_path, site_text_with("debian-13", opennebula_yaml)))
    assert note in actual


@pytest.mark.parametrize(
    ("opennebula_yaml", "problem"),
    [
        ("version: '7.1'", 'the number of previews; write version: "7.2"'),
        ("version: '7.0', repository: 'https://downloads.opennebula.io/repo/'", "no public"),
    ],
)
def test_preview_or_unpublished_version_fails_check(
    opennebula_yaml: str, problem: str, tmp_path: Path
) -> None:
    (tmp_path / "site.yml").write_text(site_text_with("debian-13", opennebula_yaml))
    (actual,), _ = check_site(tmp_path / "site.yml")
    assert problem in actual


def test_single_hypervisor_without_opennebula_packages_gets_a_note(tmp_path: Path) -> None:
    """One added hypervisor runs Debian 13, for which 7.0 and 6.10 have no public packages."""
    node = CACHE_NODE.replace("[cache]", "[hypervisor]")
    assert notes_about(
        notes_of(tmp_path, site_text_with("debian-12", "version: '7.0'", nodes=node))
    )
    assert notes_about(
        notes_of(tmp_path, site_text_with("debian-12", "version: '6.10'", nodes=node))
    )


def test_a_cache_needs_no_packages_of_opennebula(tmp_path: Path) -> None:
    """cache1 runs Debian 13, for which OpenNebula 7.0 has no packages; it still gets no note."""
    for version in ("7.0", "7.4"):
        assert (
            notes_about(
                notes_of(
                    tmp_path, site_text_with("debian-12", f"version: '{version}'", nodes=CACHE_NODE)
                )
            )
            == []
        )
        site = load_site(tmp_path)
        assert not any("opennebula.io" in medium for medium in installer_texts(site, "cache1"))
        hosts = inventory(site).host_variables
        assert "opennebula" not in str(hosts["cache1"]["precheck_repositories"])
        assert [name for name in hosts if hosts[name]["base_remove_opennebula_repository"]] == [
            "cache1"
        ]


@pytest.mark.parametrize("release", ["debian-12", "almalinux-9"])
@pytest.mark.parametrize("in_vault", [False, True])
def test_repository_credentials_are_kept_off_install_media(
    release: str, in_vault: bool, tmp_path: Path
) -> None:
    """Two repositories need credentials, which are either in their URLs or in the vault.

    Credentials in a URL get a note. Either way, they reach only the roles' login variables.
    """
    url_credentials = "" if in_vault else f"ada%40lab:{TOKEN}@"
    opennebula_yaml = f"version: '7.4', repository: 'https://{url_credentials}ee.example.org/repo'"
    custom_repository = f"name: own, url: 'https://{url_credentials}own.example.org', gpg_key: 'https://own.example.org/k'"
    if in_vault:
        opennebula_yaml = f"{opennebula_yaml}, repository_login: vault_one"
        custom_repository = f"{custom_repository}, login: vault_own"
    site_notes = notes_of(
        tmp_path,
        site_text_with(release, opennebula_yaml, f"repositories: [{{{custom_repository}}}]"),
    )
    assert sum("contains a password or token" in note for note in site_notes) == (
        0 if in_vault else 2
    )
    assert TOKEN not in str(site_notes)
    site = load_site(tmp_path)
    for medium in installer_texts(site, "node1"):
        assert not re.search(f"{TOKEN}|ee.example.org|own.example.org", medium)
    node = inventory(site).host_variables["node1"]
    opennebula_login, custom_login = (
        (Secret("vault_one"), Secret("vault_own")) if in_vault else [f"ada@lab:{TOKEN}"] * 2
    )
    assert node["opennebula_repository_login"] == opennebula_login
    assert node["base_repository_logins"] == {"own": custom_login}
    assert len(node["precheck_logins"]) == 2
    assert TOKEN not in json.dumps({k: v for k, v in node.items() if "login" not in k}, default=str)
    assert ({"vault_one", "vault_own"} <= {need.name for need in needed_secrets(site)}) == in_vault


def test_password_part_of_credentials_is_redacted() -> None:
    assert Redactor([f"ada:{TOKEN}"])(f"password={TOKEN}") == "password=[secret]"


def test_credentials_in_mirror_url_get_a_note(tmp_path: Path) -> None:
    mirror = f"mirrors: {{debian-12: {{url: 'https://ada:{TOKEN}@m.example.org'}}}}"
    site_notes = notes_of(tmp_path, site_text_with("debian-12", "", mirror))
    assert (
        "b2ct builds no USB key, ISO" in notes_about(site_notes, "install.mirrors.debian-12.url")[0]
    )
    node = inventory(load_site(tmp_path)).host_variables["node1"]
    assert TOKEN not in str(node["precheck_repositories"])


@pytest.mark.parametrize(
    ("release", "mirror"),
    [
        ("debian-12", "url: 'https://{}m.example.org'"),
        ("debian-12", "url: 'https://d.example.org', security: 'http://{}m.example.org'"),
        ("almalinux-9", "url: 'https://{}m.example.org'"),
    ],
)
def test_rendering_install_media_refuses_mirror_url_with_password(
    tmp_path: Path, release: str, mirror: str
) -> None:
    mirrors = f"mirrors: {{{release}: {{{mirror.format(f'ada:{TOKEN}@')}}}}}"
    site = write_and_load(tmp_path, site_text_with(release, "", mirrors))
    with pytest.raises(B2ctError, match=r"m\.example\.org has a password") as per_node_error:
        render_all(site, Secrets("site"))
    with pytest.raises(B2ctError, match=r"m\.example\.org has a password") as site_wide_error:
        render_site(site, site.resolved["node1"].release, Secrets("site"))
    assert TOKEN not in f"{vars(per_node_error.value)}{vars(site_wide_error.value)}"


def test_worker_image_build_refuses_url_with_password(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    address = f"https://ada:{TOKEN}@m.example.org"
    mirrors = f"mirrors: {{debian-13: {{url: '{address}'}}}}"
    content = site_text_with("debian-13", "version: '7.4'", mirrors)
    site = write_and_load(tmp_path, f"{content}cvmfs: {{package_repository: '{address}'}}\n")
    monkeypatch.setattr("b2ct.image.workers.cvmfs.Client.get_small_file", lambda *_: b"")
    monkeypatch.setattr("b2ct.image.workers.cvmfs.extract_key", lambda *_, **__: b"key")
    monkeypatch.setattr(
        "b2ct.image.workers.debian.read_archive", lambda *_: pytest.fail("it is built")
    )
    with pytest.raises(B2ctError, match="has a password"):
        build_worker(site, RELEASE, None, silent)
    with pytest.raises(B2ctError, match="has a password"):
        worker_kickstart(site, RELEASES[ReleaseId.ALMALINUX_9])


@pytest.mark.parametrize("release", ["debian-12", "almalinux-9"])
@pytest.mark.parametrize("name", ["opennebula", "cernvm"])
def test_no_medium_configures_a_repository_whose_key_is_pinned(
    tmp_path: Path, release: str, name: str
) -> None:
    """Only the roles verify these repositories' key fingerprints, so installers must skip them."""
    repository = (
        f"name: {name}, url: 'https://own.example.org', gpg_key: 'https://own.example.org/k'"
    )
    site = write_and_load(
        tmp_path, site_text_with(release, "", f"repositories: [{{{repository}}}]")
    )
    assert not any("own.example.org" in medium for medium in installer_texts(site, "node1"))


def test_ha_pair_on_el_without_elrepo_gets_note_with_lines_to_add(tmp_path: Path) -> None:
    """DRBD on EL needs ELRepo. The note suggests exactly the example site's entry.

    The entry's ``family: el`` keeps it off Debian nodes; omitting that gets another note.
    """
    raw = yaml.safe_load(EXAMPLE.read_text())
    repositories = raw["install"].pop("repositories")
    (note,) = notes_about(notes_of(tmp_path, yaml.safe_dump(raw, sort_keys=False)), "ha.volumes")
    assert [yaml.safe_load(re.search(r"add (\{.*\});", note)[1])] == repositories
    assert notes_about(notes_of(tmp_path, EXAMPLE.read_text()), "ha.volumes") == []
    hosts = inventory(load_site(tmp_path)).host_variables
    assert [repository["name"] for repository in hosts["control1"]["base_repositories"]] == [
        "elrepo"
    ]
    assert hosts["node3"]["base_repositories"] == [], "apt cannot read it"
    site_notes = notes_of(tmp_path, EXAMPLE.read_text().replace("      family: el\n", ""))
    assert any("both apt and dnf will read 'elrepo'" in message for message in site_notes)


def test_site_without_version_setting_on_debian_13_loads_with_a_note(tmp_path: Path) -> None:
    """The default 7.0 lacks packages. That is no ``Fault``, which would fail `b2ct check`."""
    content = site_text_with("debian-13", "database: sqlite")
    (tmp_path / "site.yml").write_text(content)
    site_notes = read_site(tmp_path).notes
    (note,) = [
        candidate
        for candidate in site_notes
        if "7.0 has no public packages for Debian 13" in str(candidate)
    ]
    assert not isinstance(note, Fault)


def test_hypervisor_without_packages_fails_check_but_site_still_loads(tmp_path: Path) -> None:
    file = write_site(tmp_path, "version: '7.0'", nodes="node2: {release: debian-13}")
    (problem,), _ = check_site(file)
    assert "7.0 has no public packages for Debian 13, the release of node2" in problem
    assert "node2" in load_site(file).resolved


@pytest.mark.parametrize(("repository", "faults"), [("elrepo", 1), ("drbd", 0)])
def test_a_pair_on_centos_stream_needs_its_own_drbd(tmp_path, repository, faults):
    """ELRepo has no DRBD module for CentOS Stream, so only another repository avoids the note."""
    raw = yaml.safe_load(EXAMPLE.read_text())
    raw["install"]["release"] = "centos-stream-9"
    raw["install"]["repositories"][0]["name"] = repository
    volume_notes = notes_about(
        notes_of(tmp_path, yaml.safe_dump(raw, sort_keys=False)), "ha.volumes"
    )
    assert ["ELRepo builds no DRBD module" in note for note in volume_notes] == [True] * faults

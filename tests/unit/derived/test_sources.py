"""Package repositories: the same on media and in roles, as the vendor lays them out."""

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
from b2ct.model import RELEASES, Release, ReleaseId
from b2ct.model.opennebula.lines import LINES
from b2ct.render import NoHashes, render_all, render_site
from b2ct.text.redact import Redactor
from iso_builder.progress import silent
from tests.opennebula.build import UPSTREAM_FOLDERS
from tests.opennebula.content import CONFIGURATIONS, packages
from tests.support.sites.cloud_sites import check_site, write_site
from tests.support.sites.package_sources import installer_texts, site_text_with, write_and_load
from tests.support.sites.site_texts import BASE, notes_of

pytestmark = pytest.mark.integration

CURRENT = [release for release in RELEASES.values() if not release.legacy]
EXAMPLE = Path(__file__).parents[3] / "inventories/example/site.yml"
TOKEN = "not-a-real-token"
CACHE = """\
  cache1:
    roles: [cache]
    hardware: box
    release: debian-13
    macs: {eno1: "52:54:00:20:02:11", ens1f0: "52:54:00:20:02:12", ens1f1: "52:54:00:20:02:13"}
    addresses: {service: 10.20.0.31}
"""


def about(found: list[str], subject: str = "opennebula.version") -> list[str]:
    return [one.partition(f"{subject}: ")[2] for one in found if f" {subject}: " in one]


def vendors_folder(release: Release) -> str:
    major = release.major
    return f"Debian/{major}" if release.suite else f"AlmaLinux/{major}/x86_64"


@pytest.mark.parametrize("version", UPSTREAM_FOLDERS)
@pytest.mark.parametrize("release", CURRENT, ids=lambda release: release.id.value)
def test_roles_and_precheck_use_what_the_vendor_publishes(
    release: Release, version: str, tmp_path: Path
) -> None:
    content = site_text_with(release.id, f"version: '{version}'")
    if vendors_folder(release) not in UPSTREAM_FOLDERS[version]:
        (tmp_path / "site.yml").write_text(content)
        (problem,), _ = check_site(tmp_path / "site.yml")
        assert f"OpenNebula {version} has no public packages for {release.title}," in problem
        better = re.search(r'write version: "(.*?)"', problem)[1]
        assert vendors_folder(release) in UPSTREAM_FOLDERS[better]
        return
    assert about(notes_of(tmp_path, content)) == []
    site = load_site(tmp_path)
    address = f"https://downloads.opennebula.io/repo/{version}/{vendors_folder(release)}"
    index = "dists/stable/Release" if release.suite else "repodata/repomd.xml"
    hosts = inventory(site).host_variables
    for name, role in (("control1", "frontend"), ("node1", "node")):
        assert hosts[name][f"opennebula_{role}_repository"] == address
        assert f"{address}/{index}" in hosts[name]["precheck_repositories"]
    for medium in installer_texts(site, "node1"):
        assert "opennebula.io" not in medium, "no installer checks the key's fingerprint"


@pytest.mark.parametrize("version", LINES)
def test_the_table_fits_the_vendors_packages(version: str) -> None:
    line = LINES[version]
    files = CONFIGURATIONS[version]
    for service in line.services:
        content = yaml.safe_load(files[service.file])
        section = content[service.section] if service.section else content
        assert service.key in section
        assert service.port == section.get(":port", section.get("port"))
    assert ("GRPC_LISTEN_ADDRESS" in line.listen_settings) == ("GRPC" in files["oned.conf"])
    made = {package.name: package for package in packages(version)}
    units = {unit for name in line.frontend_packages for unit in made[name].units}
    assert {f"{unit}.service" for unit in (*line.units, "opennebula-hem")} == units
    assert set(line.node_packages) <= set(made)


def test_a_site_without_version_keeps_7_0(tmp_path: Path) -> None:
    assert write_and_load(tmp_path, BASE).opennebula.version == "7.0"
    (note,) = read_site(tmp_path).notes
    assert note.message == "opennebula.version: it is not set, so the site gets OpenNebula 7.0"


@pytest.mark.parametrize(
    ("cloud", "note"),
    [
        ("version: '7.6'", "b2ct does not know OpenNebula 7.6, and sets it up like 7.4"),
        ("version: '7.10'", "b2ct does not know OpenNebula 7.10"),
        ("version: '7.0', repository: 'https://m.example.org'", "check that your repository has"),
        ("version: '7.3', repository: 'https://m.example.org'", "has no release line 7.3"),
    ],
)
def test_what_may_exist_gets_a_note(cloud: str, note: str, tmp_path: Path) -> None:
    (found,) = about(notes_of(tmp_path, site_text_with("debian-13", cloud)))
    assert note in found


@pytest.mark.parametrize(
    ("cloud", "problem"),
    [
        ("version: '7.1'", 'the number of previews; write version: "7.2"'),
        ("version: '7.0', repository: 'https://downloads.opennebula.io/repo/'", "no public"),
    ],
)
def test_what_does_not_exist_is_a_problem(cloud: str, problem: str, tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(site_text_with("debian-13", cloud))
    (found,), _ = check_site(tmp_path / "site.yml")
    assert problem in found


def test_one_of_several_hypervisors_without_packages(tmp_path: Path) -> None:
    node = CACHE.replace("[cache]", "[hypervisor]")
    assert about(notes_of(tmp_path, site_text_with("debian-12", "version: '7.0'", nodes=node)))
    assert about(notes_of(tmp_path, site_text_with("debian-12", "version: '6.10'", nodes=node)))


def test_a_cache_needs_no_packages_of_opennebula(tmp_path: Path) -> None:
    for version in ("7.0", "7.4"):
        assert (
            about(
                notes_of(
                    tmp_path, site_text_with("debian-12", f"version: '{version}'", nodes=CACHE)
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
def test_a_login_reaches_no_medium(release: str, in_vault: bool, tmp_path: Path) -> None:
    user = "" if in_vault else f"ada%40lab:{TOKEN}@"
    cloud = f"version: '7.4', repository: 'https://{user}ee.example.org/repo'"
    own = f"name: own, url: 'https://{user}own.example.org', gpg_key: 'https://own.example.org/k'"
    if in_vault:
        cloud = f"{cloud}, repository_login: vault_one"
        own = f"{own}, login: vault_own"
    found = notes_of(tmp_path, site_text_with(release, cloud, f"repositories: [{{{own}}}]"))
    assert sum("contains a password or token" in note for note in found) == (0 if in_vault else 2)
    assert TOKEN not in str(found)
    site = load_site(tmp_path)
    for medium in installer_texts(site, "node1"):
        assert not re.search(f"{TOKEN}|ee.example.org|own.example.org", medium)
    node = inventory(site).host_variables["node1"]
    one, other = (
        (Secret("vault_one"), Secret("vault_own")) if in_vault else [f"ada@lab:{TOKEN}"] * 2
    )
    assert node["opennebula_repository_login"] == one
    assert node["base_repository_logins"] == {"own": other}
    assert len(node["precheck_logins"]) == 2
    assert TOKEN not in json.dumps({k: v for k, v in node.items() if "login" not in k}, default=str)
    assert ({"vault_one", "vault_own"} <= {need.name for need in needed_secrets(site)}) == in_vault


def test_the_password_of_a_login_is_hidden_in_logs() -> None:
    assert Redactor([f"ada:{TOKEN}"])(f"password={TOKEN}") == "password=[secret]"


def test_a_login_of_a_mirror_gets_a_note(tmp_path: Path) -> None:
    mirror = f"mirrors: {{debian-12: {{url: 'https://ada:{TOKEN}@m.example.org'}}}}"
    found = notes_of(tmp_path, site_text_with("debian-12", "", mirror))
    assert "b2ct builds no USB key, ISO" in about(found, "install.mirrors.debian-12.url")[0]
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
def test_no_medium_is_made_with_the_login_of_a_mirror(
    tmp_path: Path, release: str, mirror: str
) -> None:
    mirrors = f"mirrors: {{{release}: {{{mirror.format(f'ada:{TOKEN}@')}}}}}"
    site = write_and_load(tmp_path, site_text_with(release, "", mirrors))
    with pytest.raises(B2ctError, match=r"m\.example\.org has a password") as own:
        render_all(site, NoHashes())
    with pytest.raises(B2ctError, match=r"m\.example\.org has a password") as common:
        render_site(site, site.resolved["node1"].release, NoHashes())
    assert TOKEN not in f"{vars(own.value)}{vars(common.value)}"


def test_no_worker_is_made_with_a_login(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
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
    own = f"name: {name}, url: 'https://own.example.org', gpg_key: 'https://own.example.org/k'"
    site = write_and_load(tmp_path, site_text_with(release, "", f"repositories: [{{{own}}}]"))
    assert not any("own.example.org" in medium for medium in installer_texts(site, "node1"))


def test_a_pair_on_el_is_told_the_lines_for_elrepo(tmp_path: Path) -> None:
    raw = yaml.safe_load(EXAMPLE.read_text())
    repositories = raw["install"].pop("repositories")
    (note,) = about(notes_of(tmp_path, yaml.safe_dump(raw, sort_keys=False)), "ha.volumes")
    assert [yaml.safe_load(re.search(r"add (\{.*\});", note)[1])] == repositories
    assert about(notes_of(tmp_path, EXAMPLE.read_text()), "ha.volumes") == []
    hosts = inventory(load_site(tmp_path)).host_variables
    assert [one["name"] for one in hosts["control1"]["base_repositories"]] == ["elrepo"]
    assert hosts["node3"]["base_repositories"] == [], "apt cannot read it"
    found = notes_of(tmp_path, EXAMPLE.read_text().replace("      family: el\n", ""))
    assert any("both apt and dnf will read 'elrepo'" in one for one in found)


def test_a_site_from_before_the_key_version_opens_with_a_note(tmp_path: Path) -> None:
    content = site_text_with("debian-13", "database: sqlite")
    (tmp_path / "site.yml").write_text(content)
    found = read_site(tmp_path).notes
    (note,) = [one for one in found if "7.0 has no public packages for Debian 13" in str(one)]
    assert not isinstance(note, Fault)


def test_one_hypervisor_without_packages_stops_only_check(tmp_path: Path) -> None:
    file = write_site(tmp_path, "version: '7.0'", nodes="node2: {release: debian-13}")
    (problem,), _ = check_site(file)
    assert "7.0 has no public packages for Debian 13, the release of node2" in problem
    assert "node2" in load_site(file).resolved


@pytest.mark.parametrize(("repository", "faults"), [("elrepo", 1), ("drbd", 0)])
def test_a_pair_on_centos_stream_needs_its_own_drbd(tmp_path, repository, faults):
    raw = yaml.safe_load(EXAMPLE.read_text())
    raw["install"]["release"] = "centos-stream-9"
    raw["install"]["repositories"][0]["name"] = repository
    found = about(notes_of(tmp_path, yaml.safe_dump(raw, sort_keys=False)), "ha.volumes")
    assert ["ELRepo builds no DRBD module" in note for note in found] == [True] * faults

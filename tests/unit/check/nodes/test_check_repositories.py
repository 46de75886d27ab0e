"""What ``install`` says about packages reaches apt, dnf and the installers, or `check` says so."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.errors import Fault
from b2ct.inventory import inventory
from b2ct.load import read_site
from tests.support.sites.package_sources import installer_texts, site_text_with, write_and_load

SERVER = "https://m.example.org"
EL = "centos-stream-9"
DEBIAN = "debian-13"


def repository(path: str = "/own", more: str = "", name: str = "own") -> str:
    return (
        f"repositories: [{{name: {name}, url: '{SERVER}{path}', gpg_key: '{SERVER}/key', {more}}}]"
    )


def found(folder: Path, release: str, install: str) -> list[tuple[bool, str]]:
    """Return whether `check` refuses it, and the text, of each remark about ``install``."""
    (folder / "site.yml").write_text(site_text_with(release, "version: '7.4'", install))
    notes = [one for one in read_site(folder).notes if ": install.release:" not in str(one)]
    return [(isinstance(one, Fault), str(one)) for one in notes if ": install." in str(one)]


@pytest.mark.parametrize(
    ("path", "more", "option", "index"),
    [
        ("/metalink?repo=rt-9&arch=x86_64", "", "metalink", ""),
        ("/metalink?r=$stream&a=$basearch", "", "metalink", "/metalink?r=9-stream&a=x86_64"),
        ("/mirrorlist?arch=x86_64&repo=RT-9", "", "mirrorlist", ""),
        ("/mirrorlist/9/rt", "", "mirrorlist", ""),
        ("/mirrors-elrepo.el9", "url_type: mirrorlist", "mirrorlist", ""),
        ("/mirrorlist/9", "url_type: baseurl", "baseurl", "/mirrorlist/9/repodata/repomd.xml"),
        ("/metalink-tools/$releasever", "", "baseurl", "/metalink-tools/9/repodata/repomd.xml"),
        ("/el9?a=b", "url_type: baseurl", "baseurl", "/el9/repodata/repomd.xml?a=b"),
    ],
)
def test_media_role_and_precheck_agree_on_an_address(tmp_path, path, more, option, index) -> None:
    assert found(tmp_path, EL, repository(path, more)) == []
    site = read_site(tmp_path).site
    assert all(
        f"{option}={SERVER}{path}" in kickstart for kickstart in installer_texts(site, "node1")
    )
    variables = inventory(site).host_variables["node1"]
    assert variables["base_repositories"][0]["url_type"] == option
    assert variables["precheck_repositories"][-1] == SERVER + (index or path)


@pytest.mark.parametrize(("suite", "folder"), [("x86_64/", "x86_64/"), ("./", ""), ("/", "")])
def test_the_index_of_a_flat_repository(tmp_path: Path, suite: str, folder: str) -> None:
    site = write_and_load(
        tmp_path, site_text_with(DEBIAN, "", repository(more=f"suite: {suite}, components: []"))
    )
    indexes = inventory(site).host_variables["node1"]["precheck_repositories"]
    assert indexes[-1] == f"{SERVER}/own/{folder}Release"


@pytest.mark.parametrize(
    ("release", "install", "refused", "said"),
    [
        (DEBIAN, repository("/metalink?repo=a"), True, "apt reads neither"),
        (DEBIAN, repository("/$basearch"), True, "does not replace dnf's variables"),
        (DEBIAN, repository("/debian/dists/stable"), True, "not the top folder"),
        (DEBIAN, repository(more="suite: flat/"), True, "suite: apt takes"),
        (DEBIAN, repository(more="components: []"), True, "components: apt takes"),
        (DEBIAN, repository(more="url_type: baseurl"), False, "only nodes of the family el"),
        (DEBIAN, repository(name="debian"), False, "replaces that of Debian's own"),
        (EL, repository("/metalink", "login: vault_login"), True, "to every mirror"),
        (EL, repository("/list?repo=a"), True, "add url_type"),
        (EL, repository("/own.repo"), True, "not the top folder"),
        (EL, repository("/own/repodata/"), True, "not the top folder"),
        (EL, repository(more="suite: testing"), False, "only nodes of the family debian"),
        (EL, repository(more="family: debian"), False, "no node is of this family"),
        (EL, repository(name="rt"), False, "dnf reads only one"),
        (EL, repository(name="cernvm"), False, "ignores this entry"),
        (EL, f"mirrors: {{{EL}: {{url: '{SERVER}/metalink?repo=a'}}}}", True, "a list of mirrors"),
        (EL, "packages: [epel-release]", True, "epel-release is in extras"),
        (EL, "packages: [tmux, fetch-crl]", True, "packages[1]: the installer of"),
        (EL, "packages: [fence-virt]", False, "may be only in HighAvailability"),
        (EL, "packages: [iptables]", False, "has no package iptables"),
        (EL, "packages: [{name: vim, family: debian}]", False, "no node is of this family"),
    ],
)
def test_what_is_not_read_is_reported(tmp_path, release, install, refused, said) -> None:
    ((is_fault, message),) = found(tmp_path, release, install)
    assert said in message and is_fault == refused


@pytest.mark.parametrize(
    ("release", "install"),
    [
        (EL, f"{repository()}\n  packages: [jq, {{name: fetch-crl, repository: own}}]"),
        (DEBIAN, "packages: [fetch-crl]"),
        (EL, repository("/dists/el9/x86_64")),
        (EL, repository("").replace(SERVER, "https://el9.repo")),
        (DEBIAN, repository("/dists/debian")),
        (DEBIAN, repository().replace(SERVER, "https://mirrorlist.lan")),
        (DEBIAN, repository("/dists/trixie/amd64", "suite: ./, components: []")),
    ],
)
def test_what_is_read_passes(tmp_path: Path, release: str, install: str) -> None:
    assert found(tmp_path, release, install) == []

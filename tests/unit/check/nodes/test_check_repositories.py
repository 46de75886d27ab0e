"""Package settings under ``install`` reach apt, dnf and the installers, or are reported."""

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


def repository(path: str = "/own", extra_settings: str = "", name: str = "own") -> str:
    """Return the YAML of a ``repositories`` list with one entry on the example server."""
    return (
        "repositories:"
        f" [{{name: {name}, url: '{SERVER}{path}', gpg_key: '{SERVER}/key', {extra_settings}}}]"
    )


def install_findings(folder: Path, release: str, install: str) -> list[tuple[bool, str]]:
    """Load a site; return (whether it is a fault, text) of each note about ``install``."""
    (folder / "site.yml").write_text(site_text_with(release, "version: '7.4'", install))
    notes = [note for note in read_site(folder).notes if ": install.release:" not in str(note)]
    return [(isinstance(note, Fault), str(note)) for note in notes if ": install." in str(note)]


@pytest.mark.parametrize(
    ("path", "extra_settings", "url_type", "precheck_path"),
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
def test_kickstart_role_and_precheck_agree_on_repository_url_type(
    tmp_path, path, extra_settings, url_type, precheck_path
) -> None:
    """A dnf URL is a metalink, mirrorlist or baseurl, as guessed or as set by ``url_type``.

    ``precheck_path`` is what the precheck fetches to test it. Empty means ``path`` itself.
    """
    assert install_findings(tmp_path, EL, repository(path, extra_settings)) == []
    site = read_site(tmp_path).site
    assert all(
        f"{url_type}={SERVER}{path}" in kickstart for kickstart in installer_texts(site, "node1")
    )
    variables = inventory(site).host_variables["node1"]
    assert variables["base_repositories"][0]["url_type"] == url_type
    assert variables["precheck_repositories"][-1] == SERVER + (precheck_path or path)


@pytest.mark.parametrize(("suite", "folder"), [("x86_64/", "x86_64/"), ("./", ""), ("/", "")])
def test_precheck_finds_release_file_of_flat_apt_repository(
    tmp_path: Path, suite: str, folder: str
) -> None:
    site = write_and_load(
        tmp_path,
        site_text_with(DEBIAN, "", repository(extra_settings=f"suite: {suite}, components: []")),
    )
    indexes = inventory(site).host_variables["node1"]["precheck_repositories"]
    assert indexes[-1] == f"{SERVER}/own/{folder}Release"


@pytest.mark.parametrize(
    ("release", "install", "refused", "expected"),
    [
        (DEBIAN, repository("/metalink?repo=a"), True, "apt reads neither"),
        (DEBIAN, repository("/$basearch"), True, "does not replace dnf's variables"),
        (DEBIAN, repository("/debian/dists/stable"), True, "not the top folder"),
        (DEBIAN, repository(extra_settings="suite: flat/"), True, "suite: apt takes"),
        (DEBIAN, repository(extra_settings="components: []"), True, "components: apt takes"),
        (
            DEBIAN,
            repository(extra_settings="url_type: baseurl"),
            False,
            "only nodes of the family el",
        ),
        (DEBIAN, repository(name="debian"), True, "replaces that of Debian's own"),
        (EL, repository("/metalink", "login: vault_login"), True, "to every mirror"),
        (EL, repository("/list?repo=a"), True, "add url_type"),
        (EL, repository("/own.repo"), True, "not the top folder"),
        (EL, repository("/own/repodata/"), True, "not the top folder"),
        (EL, repository(extra_settings="suite: testing"), False, "only nodes of the family debian"),
        (EL, repository(extra_settings="family: debian"), False, "no node is of this family"),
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
def test_ineffective_repository_or_package_setting_is_reported(
    tmp_path, release, install, refused, expected
) -> None:
    """``refused`` says whether `b2ct check` refuses the setting, or only prints a note."""
    ((is_fault, message),) = install_findings(tmp_path, release, install)
    assert expected in message and is_fault == refused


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
def test_valid_repository_or_package_setting_is_not_reported(
    tmp_path: Path, release: str, install: str
) -> None:
    assert install_findings(tmp_path, release, install) == []

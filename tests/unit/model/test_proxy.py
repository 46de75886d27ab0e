"""The proxy, the authorities, the mirror and further packages: in site.yml, media and inventory."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest
import trustme
import yaml
from ansible_collections.b2ct.cloud.plugins.module_utils import package_access

from b2ct.derived.sources import proxy_for
from b2ct.errors import B2ctError
from b2ct.image.recipe import system_recipe
from b2ct.inventory import inventory
from b2ct.lab.site import lab_site
from b2ct.load import read_site
from b2ct.media.debian import _refuse_proxy_and_trust
from b2ct.model import RELEASES, ReleaseId, Site
from b2ct.model.nodes.proxy import matches_destination
from b2ct.render import NoHashes, render_node
from tests.support.sites.proxy import CA, PEM, load_with_ca, site_text_with
from tests.support.sites.site_texts import BASE, notes_of, problems_of

PROXY = "http://squid.example.net:3128"
EPEL = (
    "repositories: [{name: epel, family: el, url: 'https://epel.example.net/{major}',"
    " gpg_key: 'https://epel.example.net/key'}]"
)
DEBIAN_NODE = """\
  cache1:
    roles: [cache]
    hardware: box
    release: debian-13
    macs: {eno1: "52:54:00:20:02:11", ens1f0: "52:54:00:20:02:12", ens1f1: "52:54:00:20:02:13"}
    addresses: {service: 10.20.0.31}
"""


def medium(site: Site, name: str = "") -> str:
    """Return a node's kickstart or preseed, which pykickstart and the linters have passed."""
    return render_node(site, site.resolved[name or next(iter(site.nodes))], NoHashes()).text


@pytest.mark.parametrize(
    ("site", "install", "message"),
    [
        ("", f"proxy: '{PROXY}'", "does not belong here; write it as site.proxy"),
        (
            "proxy: http://ada:not-real@squid.example.net:3128",
            "",
            "with credentials is not supported",
        ),
        (f"proxy: {{url: '{PROXY}', login: vault_x}}", "", "with credentials is not supported"),
        ("proxy: squid.example.net:3128", "", "write it like http://squid.example.org:3128"),
        ("proxy: https://squid.example.net:3128", "", "not the address of an HTTP proxy"),
        ("proxy: http://squid.example.net", "", "has no valid port"),
        (f"proxy: {{url: '{PROXY}', no_proxy: [a.org]}}", "", "choose from: direct, url"),
        (f"proxy: {{url: '{PROXY}', direct: ['*.a.org']}}", "", "write it like .example.org"),
        (f"proxy: {{url: '{PROXY}', direct: [10.0.0.1/8]}}", "", "not a domain, host or subnet"),
        ("proxy: http://10.20.0.11:3128", "", "would be its own proxy"),
        ("trust: [lost.pem]", "", "site.trust[0]: cannot read 'lost.pem': No such file"),
        ("trust: [.]", "", "it is not a file"),
        ("trust: [site.yml]", "", "not a certificate in PEM form"),
        ("trust: [key.pem]", "", "this has a private key"),
        ("", "packages: ['two words']", "write a package such as tmux"),
        ("", "packages: [{name: htop, repository: epel}]", "not one of your install.repositories"),
        ("", "packages: [{name: '@development', family: debian}]", "Debian has none"),
        (
            "",
            f"{EPEL}\n  packages: [{{name: a, repository: epel, family: debian}}]",
            "other family",
        ),
        (
            f"proxy: {{url: '{PROXY}', direct: [keys.example.net]}}",
            EPEL.replace("epel.example.net/key", "keys.example.net/key"),
            "only one of url and gpg_key",
        ),
    ],
)
def test_bad_input_is_named(site: str, install: str, message: str, tmp_path: Path) -> None:
    (tmp_path / "key.pem").write_text(PEM + CA.private_key_pem.bytes().decode())
    (problem,) = problems_of(tmp_path, site_text_with(site, install))
    assert message in problem
    assert re.match(r"[1-9]\d*: ", problem)
    assert "not-real" not in problem


def test_centos_7_refuses_the_proxy_by_name(tmp_path: Path) -> None:
    (problem,) = problems_of(
        tmp_path, site_text_with(f"proxy: {PROXY}", "allow_legacy: true", "centos-7")
    )
    assert "site.proxy: this is not supported for CentOS 7.9" in problem


def test_the_certificate_of_a_server_is_no_authority(tmp_path: Path) -> None:
    CA.issue_cert("mirror.example.net").cert_chain_pems[0].write_to_path(tmp_path / "leaf.pem")
    found = notes_of(tmp_path, site_text_with("trust: [leaf.pem]"))
    assert any("is the certificate of a server" in one for one in found)


@pytest.mark.parametrize(
    ("url", "inside"),
    [
        ("https://mirror.example.org/x", True),
        ("https://example.org:8443/x", True),
        ("https://MIRROR.example.org./x", True),
        ("https://badexample.org/x", False),
        ("https://example.org.example.net/x", False),
        ("http://node1/x", True),
        ("http://10.1.2.3/x", True),
        ("http://110.1.2.3/x", False),
        ("http://[2001:db8::5]:80/x", True),
        ("http://[2001:db9::5]/x", False),
    ],
)
def test_workstation_and_nodes_agree_about_what_is_inside(url: str, inside: bool) -> None:
    direct = [".example.org", "10.0.0.0/8", "2001:db8::/32", "::1"]
    assert (
        matches_destination(url, direct)
        == package_access.is_direct(url, {"direct": direct})
        == inside
    )


@pytest.mark.parametrize("release", ["almalinux-8", "rocky-9", "almalinux-10"])
def test_anaconda_gets_proxy_and_authority(release: str, tmp_path: Path) -> None:
    kickstart = medium(
        load_with_ca(tmp_path, site_text_with(f"proxy: {PROXY}\n  trust: [ca.pem]", "", release))
    )
    sources = re.findall(r"(?m)^(?:url|repo) --.*", kickstart)
    assert len(sources) == 2
    (bundle,) = {re.findall(rf"--proxy={PROXY} --sslcacert=(\S+)$", one)[0] for one in sources}
    script = re.findall(r"(?ms)^%pre --erroronfail\n(.*?)^%end", kickstart)[1]
    (tmp_path / "bundle").write_text("public\n")
    subprocess.run(["sh", "-ec", script.replace(bundle, f"{tmp_path}/bundle")], check=True)
    assert (tmp_path / "bundle").read_text() == f"public\n{PEM}"


@pytest.mark.parametrize("host", ["mirror.{domain}", "10.20.0.5", "mirror.example.net"])
def test_a_mirror_inside_is_reached_directly(host: str, tmp_path: Path) -> None:
    host = host.format(domain=load_with_ca(tmp_path, BASE).site.domain)
    proxy = f"proxy: {{url: '{PROXY}', direct: [.example.net]}}"
    site = load_with_ca(
        tmp_path, site_text_with(proxy, f"mirrors: {{almalinux-9: {{url: 'https://{host}/9'}}}}")
    )
    assert "--proxy" not in medium(site)
    assert proxy_for(site, "https://downloads.opennebula.io/repo") == PROXY
    variables = inventory(site).host_variables[next(iter(site.nodes))]
    assert host in variables["base_proxy_direct"], "apt knows only hosts"
    assert variables["base_mirror"] == f"https://{host}/9"
    # Behind a proxy, names of the internet need not resolve.
    assert "downloads.opennebula.io" not in variables["precheck_names"]
    assert "squid.example.net" in variables["precheck_names"]
    assert variables["precheck_access"]["proxy"] == variables["opennebula_frontend_proxy"] == PROXY
    assert "10.20.0.11" in variables["opennebula_frontend_proxy_direct"]


def run_on_new_system(answers: str, root: Path) -> None:
    """Run a medium's command for proxy, authorities and mirror, with a folder as the system."""
    script = re.sub(r"(?m)^#b2ct\|", "", answers)
    (command,) = re.findall(r"(?ms)^python3 - <<'B2CT_END'.*?^B2CT_END\n", script)
    command = command.replace('Path("/")', f'Path("{root}")')
    assert command.count(str(root)) == 2
    subprocess.run(["sh", "-eu"], input=command, text=True, check=True)


def test_installed_el_has_the_mirror(tmp_path: Path) -> None:
    mirror = "https://mirror.example.org/almalinux/9"
    kickstart = medium(
        load_with_ca(tmp_path, site_text_with("", f"mirrors: {{almalinux-9: {{url: '{mirror}'}}}}"))
    )
    repos = tmp_path / "etc/yum.repos.d/almalinux.repo"
    for path in (repos, tmp_path / "etc/dnf/dnf.conf"):
        path.parent.mkdir(parents=True)
        path.touch()
    repos.write_text("[baseos]\nmirrorlist=https://a.invalid\n\n[crb]\nmetalink=https://a.invalid")
    run_on_new_system(kickstart, tmp_path)
    assert re.findall(r"(?m)^\w+=(.*)", repos.read_text()) == [
        f"{mirror}/BaseOS/x86_64/os/",
        f"{mirror}/CRB/x86_64/os/",
    ]
    assert "almalinux.org" not in kickstart


def test_installed_debian_has_proxy_and_authority(tmp_path: Path) -> None:
    site = load_with_ca(
        tmp_path, site_text_with(f"proxy: {PROXY}\n  trust: [ca.pem]", "", "debian-12")
    )
    run_on_new_system(medium(site), tmp_path)
    assert f'https::Proxy "{PROXY}"' in (tmp_path / "etc/apt/apt.conf.d/90b2ct-proxy").read_text()
    (authority,) = tmp_path.glob("usr/local/share/ca-certificates/*.crt")
    assert authority.read_text() == PEM
    # The role finds nothing left to do.
    variables = inventory(site).host_variables[next(iter(site.nodes))]
    settings = {"proxy": PROXY, "direct": variables["base_proxy_direct"]}
    assert package_access.apply(settings | {"trust": variables["base_trust"]}, tmp_path) == []
    with pytest.raises(B2ctError, match=r"own installer does not get site\.proxy"):
        _refuse_proxy_and_trust(site, RELEASES[ReleaseId.DEBIAN_12])


def test_an_authority_that_leaves_is_withdrawn_also_after_a_failure(tmp_path: Path) -> None:
    program = tmp_path / "usr/sbin/update-ca-certificates"
    program.parent.mkdir(parents=True)
    folder = tmp_path / "usr/local/share/ca-certificates"
    working = f"#!/bin/sh\ncat {folder}/* >{tmp_path}/bundle\n"
    program.write_text(working)
    program.chmod(0o755)
    nothing = {"proxy": "", "direct": [], "trust": []}
    other = trustme.CA().cert_pem.bytes().decode()
    package_access.apply(nothing | {"trust": [PEM + other]}, tmp_path)
    assert len([*folder.iterdir()]) == 2
    program.write_text("#!/bin/sh\nexit 1\n")
    with pytest.raises(subprocess.CalledProcessError):
        package_access.apply(nothing | {"trust": [other]}, tmp_path)
    program.write_text(working)
    assert package_access.apply(nothing | {"trust": [other]}, tmp_path, check=True)
    package_access.apply(nothing | {"trust": [other]}, tmp_path)
    assert (tmp_path / "bundle").read_text() == other


def test_an_option_of_config_manager_outlives_the_mirror() -> None:
    changed = package_access.with_settings("[crb]\nmetalink=x\n", {"mirror": "https://m.org/9"})
    enabled = changed.replace("# b2ct: end", "enabled=1\n# b2ct: end")
    assert package_access.with_settings(enabled, {}) == "[crb]\nmetalink=x\nenabled=1\n"


def test_each_family_gets_its_packages(tmp_path: Path) -> None:
    packages = (
        "packages: [tmux, {name: vim-enhanced, family: el}, {name: vim, family: debian},"
        " {name: htop, repository: epel}, '@infiniband', '@rare']"
    )
    content = site_text_with("", f"{EPEL}\n  {packages}", nodes=DEBIAN_NODE)
    site = load_with_ca(tmp_path, content)
    assert not [one for one in notes_of(tmp_path, content) if "install.packages" in one]
    kickstart = medium(site)
    section = set(re.findall(r"(?ms)^%packages\n(.*?)^%end", kickstart)[0].split())
    assert section & {"tmux", "vim-enhanced", "vim", "htop", "@infiniband", "@rare"} == {
        *("tmux", "vim-enhanced", "@infiniband")
    }
    assert kickstart.index("epel.repo") < kickstart.index("dnf -y install htop @rare ")
    image = system_recipe(site, RELEASES[ReleaseId.DEBIAN_13], services=False).packages
    assert {"tmux", "vim-enhanced", "vim", "htop", "@rare"} & {*image} == {"tmux", "vim"}
    hosts = inventory(site).host_variables
    assert hosts["cache1"]["base_packages"] == ["tmux", "vim"]
    assert hosts[next(iter(site.nodes))]["base_packages"] == [
        *("tmux", "vim-enhanced", "htop", "@infiniband", "@rare")
    ]


def test_plain_names_beside_a_repository_and_two_families_get_notes(tmp_path: Path) -> None:
    content = site_text_with("", f"{EPEL}\n  packages: [htop, vim-enhanced]", nodes=DEBIAN_NODE)
    found = "\n".join(notes_of(tmp_path, content))
    assert "write {name: htop, repository: epel}" in found
    assert "write {name: htop, family: el}" in found


def test_the_lab_needs_no_file_of_an_authority(tmp_path: Path) -> None:
    site = load_with_ca(tmp_path, site_text_with("trust: [ca.pem]"))
    copy = lab_site(read_site(tmp_path), list(site.nodes), rehearsal=False).text
    assert PEM in yaml.safe_load(copy)["site"]["trust"][0]

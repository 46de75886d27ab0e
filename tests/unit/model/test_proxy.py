"""Proxy, trusted CAs, mirrors and extra packages: in site.yml, installers and the inventory."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest
import trustme
import yaml

from b2ct.derived.sources import proxy_for
from b2ct.errors import B2ctError
from b2ct.image.recipe import system_recipe
from b2ct.inventory import inventory
from b2ct.lab.site import lab_site
from b2ct.load import read_site
from b2ct.load.vault import Secrets
from b2ct.media.debian import _refuse_proxy_and_trust
from b2ct.model import RELEASES, ReleaseId, Site
from b2ct.model.nodes.proxy import matches_destination
from b2ct.render import render_node
from b2ct.shared import package_access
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


def render_answer_file(site: Site, name: str = "") -> str:
    """Return a node's kickstart or preseed, validated by pykickstart and the linters."""
    return render_node(site, site.resolved[name or next(iter(site.nodes))], Secrets("site")).text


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
def test_invalid_proxy_trust_or_package_setting_is_reported_with_its_line(
    site: str, install: str, message: str, tmp_path: Path
) -> None:
    """``site`` and ``install`` are lines added to those sections of site.yml.

    No message may repeat the proxy password, ``not-real``.
    """
    (tmp_path / "key.pem").write_text(PEM + CA.private_key_pem.bytes().decode())
    (problem,) = problems_of(tmp_path, site_text_with(site, install))
    assert message in problem
    assert re.match(r"[1-9]\d*: ", problem)
    assert "not-real" not in problem


def test_proxy_is_reported_as_unsupported_on_centos_7(tmp_path: Path) -> None:
    (problem,) = problems_of(
        tmp_path, site_text_with(f"proxy: {PROXY}", "allow_legacy: true", "centos-7")
    )
    assert "site.proxy: this is not supported for CentOS 7.9" in problem


def test_server_certificate_listed_as_trusted_ca_gets_a_note(tmp_path: Path) -> None:
    CA.issue_cert("mirror.example.net").cert_chain_pems[0].write_to_path(tmp_path / "leaf.pem")
    site_notes = notes_of(tmp_path, site_text_with("trust: [leaf.pem]"))
    assert any("is the certificate of a server" in note for note in site_notes)


@pytest.mark.parametrize(
    ("url", "bypasses_proxy"),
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
def test_workstation_and_nodes_agree_which_urls_bypass_the_proxy(
    url: str, bypasses_proxy: bool
) -> None:
    direct = [".example.org", "10.0.0.0/8", "2001:db8::/32", "::1"]
    assert (
        matches_destination(url, direct)
        == package_access.is_direct(url, {"direct": direct})
        == bypasses_proxy
    )


@pytest.mark.parametrize("release", ["almalinux-8", "rocky-9", "almalinux-10"])
def test_kickstart_gives_anaconda_the_proxy_and_the_trusted_ca(
    release: str, tmp_path: Path
) -> None:
    """Both package sources use the proxy and one CA bundle.

    The second %pre script is then run on a mock bundle. It must append the site's CA to the public
    ones.
    """
    kickstart = render_answer_file(
        load_with_ca(tmp_path, site_text_with(f"proxy: {PROXY}\n  trust: [ca.pem]", "", release))
    )
    sources = re.findall(r"(?m)^(?:url|repo) --.*", kickstart)
    assert len(sources) == 2
    (bundle_path,) = {
        re.findall(rf"--proxy={PROXY} --sslcacert=(\S+)$", source)[0] for source in sources
    }
    pre_script = re.findall(r"(?ms)^%pre --erroronfail\n(.*?)^%end", kickstart)[1]
    (tmp_path / "bundle").write_text("public\n")
    subprocess.run(["sh", "-ec", pre_script.replace(bundle_path, f"{tmp_path}/bundle")], check=True)
    assert (tmp_path / "bundle").read_text() == f"public\n{PEM}"


@pytest.mark.parametrize("host", ["mirror.{domain}", "10.20.0.5", "mirror.example.net"])
def test_internal_mirror_bypasses_the_proxy(host: str, tmp_path: Path) -> None:
    host = host.format(domain=load_with_ca(tmp_path, BASE).site.domain)
    proxy = f"proxy: {{url: '{PROXY}', direct: [.example.net]}}"
    site = load_with_ca(
        tmp_path, site_text_with(proxy, f"mirrors: {{almalinux-9: {{url: 'https://{host}/9'}}}}")
    )
    assert "--proxy" not in render_answer_file(site)
    assert proxy_for(site, "https://downloads.opennebula.io/repo") == PROXY
    variables = inventory(site).host_variables[next(iter(site.nodes))]
    assert host in variables["base_proxy_direct"], "apt knows only hosts"
    assert variables["base_mirror"] == f"https://{host}/9"
    # Behind a proxy, internet host names need not resolve.
    assert "downloads.opennebula.io" not in variables["precheck_names"]
    assert "squid.example.net" in variables["precheck_names"]
    assert variables["precheck_access"]["proxy"] == variables["opennebula_frontend_proxy"] == PROXY
    assert "10.20.0.11" in variables["opennebula_frontend_proxy_direct"]


def run_package_access_step(answer_file: str, root: Path) -> None:
    """Run an answer file's proxy, CA and mirror set-up, with ``root`` in place of ``/``."""
    script = re.sub(r"(?m)^#b2ct\|", "", answer_file)
    (command,) = re.findall(r"(?ms)^python3 - <<'B2CT_END'.*?^B2CT_END\n", script)
    command = command.replace('Path("/")', f'Path("{root}")')
    assert command.count(str(root)) == 2
    subprocess.run(["sh", "-eu"], input=command, text=True, check=True)


def test_kickstart_points_installed_repositories_at_the_mirror(tmp_path: Path) -> None:
    mirror = "https://mirror.example.org/almalinux/9"
    kickstart = render_answer_file(
        load_with_ca(tmp_path, site_text_with("", f"mirrors: {{almalinux-9: {{url: '{mirror}'}}}}"))
    )
    repos = tmp_path / "etc/yum.repos.d/almalinux.repo"
    for path in (repos, tmp_path / "etc/dnf/dnf.conf"):
        path.parent.mkdir(parents=True)
        path.touch()
    repos.write_text("[baseos]\nmirrorlist=https://a.invalid\n\n[crb]\nmetalink=https://a.invalid")
    run_package_access_step(kickstart, tmp_path)
    assert re.findall(r"(?m)^\w+=(.*)", repos.read_text()) == [
        f"{mirror}/BaseOS/x86_64/os/",
        f"{mirror}/CRB/x86_64/os/",
    ]
    assert "almalinux.org" not in kickstart


def test_preseed_configures_proxy_and_ca_on_the_installed_debian(tmp_path: Path) -> None:
    """The preseed's set-up step runs with ``tmp_path`` as the installed system.

    A medium for Debian's own installer is refused, because that installer does not get the proxy.
    """
    site = load_with_ca(
        tmp_path, site_text_with(f"proxy: {PROXY}\n  trust: [ca.pem]", "", "debian-12")
    )
    run_package_access_step(render_answer_file(site), tmp_path)
    assert f'https::Proxy "{PROXY}"' in (tmp_path / "etc/apt/apt.conf.d/90b2ct-proxy").read_text()
    (ca_file,) = tmp_path.glob("usr/local/share/ca-certificates/*.crt")
    assert ca_file.read_text() == PEM
    # The base role's settings change nothing after the installation.
    variables = inventory(site).host_variables[next(iter(site.nodes))]
    settings = {"proxy": PROXY, "direct": variables["base_proxy_direct"]}
    assert package_access.apply(settings | {"trust": variables["base_trust"]}, tmp_path) == []
    with pytest.raises(B2ctError, match=r"own installer does not get site\.proxy"):
        _refuse_proxy_and_trust(site, RELEASES[ReleaseId.DEBIAN_12])


def test_retry_drops_a_removed_ca_from_the_bundle_after_a_failed_update(tmp_path: Path) -> None:
    """One of two CAs is removed while the fake update-ca-certificates fails.

    Check mode must then still report a change, and the next run must rebuild the bundle.
    """
    update_command = tmp_path / "usr/sbin/update-ca-certificates"
    update_command.parent.mkdir(parents=True)
    ca_folder = tmp_path / "usr/local/share/ca-certificates"
    working_script = f"#!/bin/sh\ncat {ca_folder}/* >{tmp_path}/bundle\n"
    update_command.write_text(working_script)
    update_command.chmod(0o755)
    empty_settings = {"proxy": "", "direct": [], "trust": []}
    kept_ca = trustme.CA().cert_pem.bytes().decode()
    package_access.apply(empty_settings | {"trust": [PEM + kept_ca]}, tmp_path)
    assert len([*ca_folder.iterdir()]) == 2
    update_command.write_text("#!/bin/sh\nexit 1\n")
    with pytest.raises(subprocess.CalledProcessError):
        package_access.apply(empty_settings | {"trust": [kept_ca]}, tmp_path)
    update_command.write_text(working_script)
    assert package_access.apply(empty_settings | {"trust": [kept_ca]}, tmp_path, check=True)
    package_access.apply(empty_settings | {"trust": [kept_ca]}, tmp_path)
    assert (tmp_path / "bundle").read_text() == kept_ca


def test_option_added_by_dnf_config_manager_survives_mirror_removal() -> None:
    """``dnf config-manager`` may write ``enabled=1`` inside the block that b2ct manages."""
    changed = package_access.with_settings("[crb]\nmetalink=x\n", {"mirror": "https://m.org/9"})
    enabled = changed.replace("# b2ct: end", "enabled=1\n# b2ct: end")
    assert package_access.with_settings(enabled, {}) == "[crb]\nmetalink=x\nenabled=1\n"


def test_el_and_debian_nodes_get_only_the_packages_for_their_family(tmp_path: Path) -> None:
    """The first node runs AlmaLinux, and cache1 runs Debian.

    The kickstart leaves htop (from EPEL) and the group ``@rare`` out of %packages, and installs
    them with dnf once EPEL is set up.
    """
    packages = (
        "packages: [tmux, {name: vim-enhanced, family: el}, {name: vim, family: debian},"
        " {name: htop, repository: epel}, '@infiniband', '@rare']"
    )
    site_text = site_text_with("", f"{EPEL}\n  {packages}", nodes=DEBIAN_NODE)
    site = load_with_ca(tmp_path, site_text)
    assert not [note for note in notes_of(tmp_path, site_text) if "install.packages" in note]
    kickstart = render_answer_file(site)
    kickstart_packages = set(re.findall(r"(?ms)^%packages\n(.*?)^%end", kickstart)[0].split())
    assert kickstart_packages & {"tmux", "vim-enhanced", "vim", "htop", "@infiniband", "@rare"} == {
        *("tmux", "vim-enhanced", "@infiniband")
    }
    assert kickstart.index("epel.repo") < kickstart.index("dnf -y install htop @rare ")
    image_packages = system_recipe(site, RELEASES[ReleaseId.DEBIAN_13], services=False).packages
    assert {"tmux", "vim-enhanced", "vim", "htop", "@rare"} & {*image_packages} == {"tmux", "vim"}
    hosts = inventory(site).host_variables
    assert hosts["cache1"]["base_packages"] == ["tmux", "vim"]
    assert hosts[next(iter(site.nodes))]["base_packages"] == [
        *("tmux", "vim-enhanced", "htop", "@infiniband", "@rare")
    ]


def test_bare_package_names_get_notes_to_add_repository_or_family(tmp_path: Path) -> None:
    site_text = site_text_with("", f"{EPEL}\n  packages: [htop, vim-enhanced]", nodes=DEBIAN_NODE)
    notes_text = "\n".join(notes_of(tmp_path, site_text))
    assert "write {name: htop, repository: epel}" in notes_text
    assert "write {name: htop, family: el}" in notes_text


def test_lab_copy_of_the_site_inlines_the_trusted_ca(tmp_path: Path) -> None:
    site = load_with_ca(tmp_path, site_text_with("trust: [ca.pem]"))
    lab_site_text = lab_site(read_site(tmp_path), list(site.nodes), rehearsal=False).text
    assert PEM in yaml.safe_load(lab_site_text)["site"]["trust"][0]

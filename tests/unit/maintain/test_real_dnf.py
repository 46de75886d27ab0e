"""Test the roles' package scripts for Enterprise Linux with the real dnf and rpm.

The node is a chroot that uses the test host's /usr and Debian's dnf, both read-only. The packages
are tiny, but have the dependencies and %config files of OpenNebula's spec file.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from ansible_collections.b2ct.cloud.plugins.modules import package_source

from b2ct.check.el import EL_MAJORS, package_repository
from b2ct.data import role_program
from b2ct.maintain.site import role_script_command
from tests.support.debs import unpack_with_dependencies

pytestmark = pytest.mark.lab

packages_sh = partial(role_script_command, "opennebula_repository", "packages.sh")
installed_sh = partial(role_script_command, "opennebula_repository", "installed.sh")
updates_sh = partial(role_script_command, "base", "updates.sh")
INSTALL = packages_sh("install", "7.4", "opennebula-migration")
ROLL_BACK = f"{packages_sh('old-repository')} && {packages_sh('old-packages')}"
GPG_KEY_PATH = "/etc/pki/rpm-gpg/RPM-GPG-KEY-opennebula"
OLD_PACKAGES = [f"opennebula{suffix}-6.10.5" for suffix in ("", "-common", "-sunstone")]
NEW_PACKAGES = [f"opennebula{suffix}-7.4.0" for suffix in ("", "-common", "-migration")]
#: A symlink to a folder in EL's npm (nodejs.spec), but a real folder in NodeSource's nodejs.
NPM_MAN = "/opt/npm/man"
ENTER_CHROOT = """mount -n -t overlay -o "lowerdir=$1/usr:/usr" usr usr && \
mount -n -t proc proc proc &&
for one in null urandom; do touch dev/$one && mount -n --bind /dev/$one dev/$one || exit; done &&
exec chroot . env -i PATH=/opt/bin:/usr/bin:/usr/sbin PYTHONPYCACHEPREFIX=/pyc sh -c "$0"
"""
#: Debian has no rpmrebuild. Like the real one, this fails on a missing file without
#: --comment-missing.
FAKE_RPMREBUILD = """#!/bin/sh
for word; do case $word in --directory=*) folder=${word#*=}/noarch ;; esac; done
case $* in *--comment-missing=yes*) ;; *) ! rpm -V "$word" | grep ^missing || exit ;; esac
mkdir -p "$folder" && cp /srv/6.10.5/noarch/"$word"-6*.rpm "$folder"
rpmsign --delsign "$folder"/*.rpm
"""


def build_rpms(
    top: Path, version: str, headers: dict[str, str], files: dict[str, str], arch: str = "noarch"
) -> None:
    """Build tiny RPMs and their source package in ``top``.

    ``headers`` has each package's extra spec lines, and ``files`` the %files lines of some
    packages.
    """
    spec = (
        f"Name: {next(iter(headers))}\nVersion: {version}\nRelease: 1.el9\nSummary: a\nLicense: a\n"
    )
    spec += "AutoReqProv: no\n"
    for index, (name, header) in enumerate(headers.items()):
        spec += f"%package -n {name}\nSummary: a\nAutoReqProv: no\n" if index else ""
        spec += f"{header}\n%description -n {name}\n%files -n {name}\n{files.get(name, '')}\n"
    spec += "%install\n"
    lines = [line for text in files.values() for line in text.splitlines()]
    for path in (line.split()[-1] for line in lines if not line.startswith("%dir")):
        prepared_file = top.parent / Path(path).name
        source = prepared_file if prepared_file.exists() else "/dev/stdin"
        spec += f"echo {version} | install -D {source} %{{buildroot}}{path}\n"
        spec += f"ln -sf /opt %{{buildroot}}{path}\n" if path == NPM_MAN else ""
    top.mkdir(exist_ok=True)
    (top / "spec").write_text(spec)
    macros = (f"_topdir {top}", f"_rpmdir {top}", f"_dbpath {top}/db", "__os_install_post %nil")
    defines = [f"--define={macro}" for macro in macros]
    argv = ["rpmbuild", "--quiet", "-ba", f"--target={arch}", *defines, top / "spec"]
    subprocess.run(argv, check=True)


class DnfNode:
    """A chroot with the dnf repositories ``system`` and ``opennebula``, served from its /srv."""

    def __init__(self, root: Path, debs: Path, url: str) -> None:
        self.root = root
        self.debs = debs
        self.url = url

    def write_file(self, file: str, text: str) -> None:
        (self.root / file).parent.mkdir(parents=True, exist_ok=True)
        (self.root / file).write_text(text)

    def run(self, script: str, code: int = 0) -> str:
        """Run a script in the chroot, assert its exit code, and return its output."""
        argv = [
            "unshare",
            "--mount",
            "--pid",
            "--fork",
            "sh",
            "-c",
            ENTER_CHROOT,
            script,
            self.debs,
        ]
        result = subprocess.run(
            argv, cwd=self.root, input="", capture_output=True, text=True, check=False
        )
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout.strip() if code == 0 else result.stdout + result.stderr

    def use(self, folder: str, name: str = "opennebula", url_type: str = "baseurl") -> None:
        """Point the repository ``name`` at this folder of the test's web server."""
        file = self.root / f"etc/yum.repos.d/{name}.repo"
        params = {"gpg_key": GPG_KEY_PATH, "signed_metadata": True, "url_type": url_type}
        text, _ = package_source._dnf_files(params, file, f"{self.url}/{folder}", "")[file]
        self.write_file(f"etc/yum.repos.d/{name}.repo", text.decode())

    def installed_packages(self, pattern: str = "opennebula*") -> list[str]:
        return sorted(self.run(f"rpm -qa --qf '%{{NAME}}-%{{VERSION}}\n' '{pattern}'").split())


@pytest.fixture(scope="module")
def template_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DnfNode]:
    """Build and serve the packages; yield a node with OpenNebula 6.10.5 and no dnf plugins.

    Each folder of /srv is a signed repository: OpenNebula by version, "appstream" and "errata" with
    the distribution's Node.js, and "1" and "2" with two versions of system packages.
    """
    if os.geteuid():
        pytest.skip("mount namespaces need root")
    debs = unpack_with_dependencies(tmp_path_factory.mktemp("debs"), "dnf", "dnf-plugins-core")
    root = tmp_path_factory.mktemp("root")
    for folder in ("usr", "proc", "dev", "srv", "tmp", "root", "boot", "run", "var/tmp", "etc"):
        (root / folder).mkdir(parents=True)
    for folder in ("bin", "sbin", "lib", "lib64"):
        (root / folder).symlink_to(f"usr/{folder}")
    for file in ("passwd", "group", "alternatives/awk"):
        (root / "etc" / file).parent.mkdir(exist_ok=True)
        shutil.copy(f"/etc/{file}", root / "etc" / file)
    srv = root / "srv"
    (srv / "rpmrebuild").write_text(FAKE_RPMREBUILD)
    shutil.copy(next(debs.rglob("dnf-plugins/download.py")), srv)
    for version, extra_package in (("6.10.5", "sunstone"), ("7.4.0", "migration")):
        requires_common = "Requires: opennebula-common = %{version}"
        headers = {
            "opennebula": requires_common,
            "opennebula-common": "",
            f"opennebula-{extra_package}": requires_common,
        }
        files = {
            "opennebula": "%config /etc/one/oned.conf\n%config /etc/one/tmrc\n/opt/oned",
            "opennebula-common": "/opt/common\n/var/lib/one/remotes/VERSION",
            f"opennebula-{extra_package}": f"%config /etc/one/{extra_package}.conf",
        }
        build_rpms(srv / version, version, headers, files)
    requires_nodejs = "Requires: nodejs = %{version}"
    headers = {
        "nodejs": "Requires: nodejs-libs\nRecommends: npm",
        "nodejs-libs": "",
        "npm": requires_nodejs,
    }
    for folder, version in (("appstream", "16.20.2"), ("errata", "16.20.3")):
        build_rpms(srv / folder, version, headers, {"npm": NPM_MAN}, "x86_64")
    build_rpms(srv / "appstream", "16.20.2", {"nodejs-libs": ""}, {}, "i686")
    build_rpms(srv / "6.10.5", "6.10.5", {"opennebula-fireedge": "Requires: nodejs"}, {})
    files = {"nodejs": f"%dir {NPM_MAN}/\n{NPM_MAN}/npm.1"}
    build_rpms(srv / "7.2.0", "20.20.0", {"nodejs": ""}, files, "x86_64")
    headers = {"opennebula": "", "opennebula-common": ""}
    build_rpms(
        srv / "7.2.0", "7.2.0", headers | {"opennebula-fireedge": "Requires: nodejs >= 20"}, {}
    )
    for version, kernel_version in (("1", "1"), ("2", "3")):
        module = {"kmod-drbd9x": f"Requires: kernel >= {kernel_version}"}
        build_rpms(srv / "elrepo", version, module, {})
    build_rpms(srv / "2", "2", {"glibc": ""}, {})
    for version in "12":
        kernel = {"kernel": "Provides: installonlypkg(kernel)", "openssl": ""}
        build_rpms(
            srv / version, version, kernel, {"kernel": f"/boot/vmlinuz-{version}-1.el9.x86_64"}
        )
    tools = {"rpmrebuild": "/opt/bin/rpmrebuild", "dnf-plugins-core": "/opt/plugins/download.py"}
    build_rpms(srv / "1", "1", dict.fromkeys(tools, ""), tools)

    handler = type("Quiet", (SimpleHTTPRequestHandler,), {"log_message": lambda *_: None})
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(handler, directory=srv)) as server:
        node = DnfNode(root, debs, f"http://127.0.0.1:{server.server_port}")
        node.write_file(
            "etc/rpm/macros", "%_dbpath /var/lib/rpm\n%_gpg_name vendor\n%__gpg /usr/bin/gpg\n"
        )
        node.write_file("etc/dnf/vars/releasever", "9\n")
        main_options = (
            "gpgcheck=1\nbest=True\nskip_if_unavailable=False\nclean_requirements_on_remove=True"
        )
        node.write_file("etc/dnf/dnf.conf", f"[main]\n{main_options}\npluginpath=/opt/plugins\n")
        node.write_file(GPG_KEY_PATH[1:], "")
        node.use("1", "system")
        node.use("6.10.5")
        threading.Thread(target=server.serve_forever).start()
        try:
            node.run(f"""set -e; mkdir /srv/empty
                gpg --batch --passphrase '' --quick-generate-key vendor rsa2048 sign
                gpg --armor --export >{GPG_KEY_PATH}; rpm --import {GPG_KEY_PATH}
                rpmsign --addsign /srv/*/*/*.rpm
                for one in /srv/*/; do
                    createrepo_c -q $one; gpg --armor --detach-sign $one/repodata/repomd.xml
                done
                dnf install -y opennebula opennebula-sunstone kernel openssl""")
            yield node
        finally:
            server.shutdown()


@pytest.fixture
def node(template_node: DnfNode, tmp_path: Path) -> DnfNode:
    """Return a fresh copy of the template node."""
    subprocess.run(["cp", "-a", template_node.root, tmp_path / "root"], check=True)
    return DnfNode(tmp_path / "root", template_node.debs, template_node.url)


def test_upgrade_drops_old_packages_keeps_edits_and_rolls_back(node):
    """Upgrade from 6.10.5 to 7.4 and back; the admin's edits ("mine") survive both.

    ``keep`` saves the old RPMs, and ``fetch`` only downloads. Installing twice changes nothing.
    """
    node.run("cd /etc/one; echo mine | tee oned.conf sunstone.conf; echo stale >tmrc.rpmsave")
    assert not node.run(packages_sh("newer"))
    node.run(packages_sh("keep", "files"))
    assert not node.installed_packages("rpmrebuild")
    node.use("7.4.0")
    assert node.run(packages_sh("newer")) == "7.4.0-1.el9"
    output = node.run(packages_sh("fetch", "7.2", "opennebula"), code=1)
    assert "the repository has no opennebula 7.2, only 7.4.0-1.el9" in output
    node.run(packages_sh("fetch", "7.4", "opennebula-migration"))
    assert (
        node.installed_packages() == OLD_PACKAGES
        and len(list(node.root.glob("var/cache/dnf/*/packages/*"))) == 3
    )
    assert node.run(installed_sh()) == "6.10.5"
    assert "6.10.5 is installed, and site.yml has 7.4" in node.run(installed_sh("7.4"), code=3)
    for _ in range(2):
        node.run(INSTALL)
        assert node.installed_packages() == NEW_PACKAGES and not node.run(installed_sh("7.4"))
        output = node.run("cd /etc/one; cat oned.conf oned.conf.rpmnew tmrc")
        assert output.split() == ["mine", "7.4.0", "7.4.0"]
    node.run(ROLL_BACK)
    assert node.installed_packages() == OLD_PACKAGES and "/6.10.5" in node.run(
        "cat /etc/yum.repos.d/opennebula.repo"
    )
    output = node.run("cd /etc/one; cat oned.conf sunstone.conf tmrc /opt/oned")
    assert output.split() == ["mine", "mine", "6.10.5", "6.10.5"]


def test_upgrade_replaces_distro_nodejs_and_rollback_restores_it(node):
    """The two nodejs packages conflict on a file; see OpenNebula's issue 7620."""
    node.use("appstream", "appstream")
    node.run(f"dnf install -y opennebula-fireedge && {packages_sh('keep', 'files')}")
    node.use("7.2.0")
    distro_packages = ["nodejs-16.20.2", "nodejs-libs-16.20.2", "npm-16.20.2"]
    node.run(packages_sh("fetch", "7.2", "opennebula"))
    assert f"file {NPM_MAN} from" in node.run("dnf upgrade -y --allowerasing nodejs", code=1)
    assert node.installed_packages("n*") == distro_packages
    for _ in range(2):
        node.run(packages_sh("install", "7.2", "opennebula"))
        assert node.installed_packages("n*") == ["nodejs-20.20.0"]
    node.use("empty", "appstream")
    node.run(ROLL_BACK)
    assert (
        node.installed_packages("n*") == distro_packages
        and node.run(f"readlink {NPM_MAN}") == "/opt"
    )


def test_nodejs_is_replaced_after_errata_and_interrupted_removal(node):
    """Node.js is updated after its RPMs were saved, and the first install fails midway."""
    node.use("appstream", "appstream")
    node.run(f"dnf install -y opennebula-fireedge && {packages_sh('keep', 'files')}")
    node.use("errata", "errata")
    node.run("dnf upgrade -y nodejs nodejs-libs npm")
    node.use("7.2.0")
    install = packages_sh("install", "7.2", "opennebula")
    rpm_failing_after_erase = """#!/bin/sh\n/usr/bin/rpm "$@" && [ "$1" != --erase ]\n"""
    node.write_file("opt/bin/rpm", rpm_failing_after_erase)
    assert node.run(f"chmod +x /opt/bin/rpm; ! {install} && rm /opt/bin/rpm; rpm -qa 'n*'")
    node.run(install)
    assert node.installed_packages("n*") == ["nodejs-20.20.0"]


def test_rollback_uses_rebuilt_rpms_if_repository_dropped_them(node):
    """``keep`` then needs rpmrebuild and dnf's plugins, which every EL release must offer."""
    node.use("empty")
    # A standby node lacks /var/lib/one if that is a volume of the HA pair.
    node.run("rm -r /var/lib/one")
    node.run(packages_sh("keep", "files"))
    node.use("7.4.0")
    node.run(f"{INSTALL} && {ROLL_BACK}")
    assert node.installed_packages() == OLD_PACKAGES and node.run("cat /opt/oned") == "6.10.5"
    for tool in ("dnf-plugins-core", "rpmrebuild"):
        assert node.installed_packages(tool) and all(
            package_repository(tool, major) for major in EL_MAJORS
        )


@pytest.mark.parametrize(
    ("script", "expected_packages", "version"),
    [(INSTALL, NEW_PACKAGES, "7.4.0"), (ROLL_BACK, OLD_PACKAGES, "6.10.5")],
    ids=["on", "back"],
)
def test_install_and_rollback_repair_interrupted_transaction(
    node, script, expected_packages, version
):
    """After a power cut, one package is installed twice and another is half unpacked.

    rpm removes the old packages last, which is why both versions can be left.
    """
    node.run(packages_sh("keep", "files"))
    node.use("7.4.0")
    node.run("""touch /var/backups/b2ct/upgrade/changed && echo half >/opt/oned &&
        rpm --install --force /srv/7.4.0/noarch/opennebula-common-*""")
    node.run(script)
    assert node.installed_packages() == expected_packages
    assert node.run("cat /opt/oned /opt/common").split() == [version] * 2


def test_updates_leave_opennebula_out_and_take_a_new_kernel(node):
    """Repository "2" has a newer kernel and openssl; OpenNebula 7.4 must not be installed.

    A new kernel or glibc needs a reboot. A missing repository fails the refresh.
    """
    node.write_file("opt/bin/uname", "#!/bin/sh\necho 1-1.el9.x86_64\n")
    (node.root / "opt/bin/uname").chmod(0o755)
    assert not node.run(updates_sh("list")) and not node.run(updates_sh("restart-needed"))
    # dnf asks to import the key of any repository that is not in its cache.
    node.use("2", "system")
    node.use("7.4.0")
    node.run(updates_sh("refresh"))
    assert node.run(updates_sh("list")).split() == ["kernel", "openssl"]
    node.run(updates_sh("install"))
    assert node.installed_packages() == OLD_PACKAGES and node.installed_packages("kernel") == [
        "kernel-1",
        "kernel-2",
    ]
    assert not node.run(updates_sh("list"))
    assert node.run(updates_sh("restart-needed")) == "a new kernel"
    node.run("rm /boot/vmlinuz-2*; dnf install -y glibc")
    assert node.run(updates_sh("restart-needed")) == "updated packages"
    fake_reboot = "echo btime $(date +%s) >/tmp/stat && mount -n --bind /tmp/stat /proc/stat"
    assert not node.run(f"{fake_reboot} && {updates_sh('restart-needed')}")
    node.use("gone", "system")
    assert "system" in node.run(updates_sh("refresh"), code=1)


def test_module_for_a_kernel_that_is_not_out_yet_blocks_no_other_update(node):
    node.use("elrepo", "elrepo")
    assert "nothing provides kernel >= 3" in node.run("dnf install -y kmod-drbd9x", code=1)
    node.run("dnf install -y --nobest kmod-drbd9x")
    node.use("2", "system")
    node.run(updates_sh("refresh"))
    node.run(updates_sh("install"))
    assert node.installed_packages("openssl") == ["openssl-2"]
    assert node.run(updates_sh("left-out")) == "kmod-drbd9x"


@pytest.mark.parametrize("url_type", ["metalink", "mirrorlist"])
def test_mirror_list_url_works_only_with_matching_url_type(template_node, node, url_type):
    repomd = (template_node.root / "srv/2/repodata/repomd.xml").read_bytes()
    metalink = f"""<metalink version="3.0" xmlns="http://www.metalinker.org/"><files>
        <file name="repomd.xml"><size>{len(repomd)}</size>
        <verification><hash type="sha256">{hashlib.sha256(repomd).hexdigest()}</hash></verification>
        <resources><url protocol="http" type="http">{node.url}/2/repodata/repomd.xml</url>
        </resources></file></files></metalink>"""
    template_node.write_file(
        f"srv/{url_type}", metalink if url_type == "metalink" else f"{node.url}/2\n"
    )
    address = f"{url_type}?repo=a&arch=$basearch"
    node.use(address, "listed")
    assert "listed" in node.run("dnf upgrade -y openssl", code=1)
    node.use(address, "listed", url_type)
    node.run("dnf upgrade -y openssl")
    assert node.installed_packages("openssl") == ["openssl-2"]


def test_disabled_repository_shadows_later_one_with_same_name(node):
    """This is why ``b2ct check`` warns about reusing the distribution's repository names."""
    node.use("2", "rt")
    assert "\nrt " in node.run("dnf repolist")
    node.write_file("etc/yum.repos.d/almalinux-rt.repo", f"[rt]\nbaseurl={node.url}/1\nenabled=0\n")
    assert "\nrt " not in node.run("dnf repolist")


def test_only_b2ct_update_replaces_held_packages(template_node, node):
    """The hold on ``src:kern*`` covers openssl too, as both share a source package here."""
    advisory = """<updates><update type="security"><id>SA-1</id><pkglist><collection>
        <package name="openssl" version="2" release="1.el9" epoch="0" arch="noarch"/>
        </collection></pkglist></update></updates>"""
    template_node.write_file("tmp/updateinfo.xml", advisory)
    template_node.run("""cp -r /srv/2 /srv/security && cd /srv/security/repodata &&
        modifyrepo_c /tmp/updateinfo.xml . && gpg --yes --armor --detach-sign repomd.xml""")
    node.write_file("opt/plugins/b2ct_hold.py", role_program("package_hold", "b2ct_hold.py"))
    node.write_file("opt/sbin/b2ct-held-packages", role_program("package_hold", "held-packages.sh"))
    (node.root / "opt/sbin/b2ct-held-packages").chmod(0o755)
    node.write_file("etc/dnf/plugins/b2ct-hold-test", "Package: src:kern*\nPackage: src:glibc\n")

    def run(script, code=0):
        return node.run(f"mount -n --bind /opt/sbin /usr/local/sbin && {script}", code)

    run("dnf reinstall -y openssl", code=1)
    node.use("security", "system")
    run("dnf upgrade -y && dnf upgrade -y --security && dnf install -y glibc")
    assert node.installed_packages("openssl") == ["openssl-1"]
    assert run("/opt/sbin/b2ct-held-packages security") == "openssl"
    assert run(updates_sh("list")).split() == ["kernel", "openssl"]
    run(updates_sh("install"))
    assert node.installed_packages("openssl") == ["openssl-2"]
    assert not run("/opt/sbin/b2ct-held-packages security")
    assert run("/opt/sbin/b2ct-held-packages plugin-folder").endswith("/dnf-plugins")

"""The roles' programs for packages on Enterprise Linux, with the real dnf and rpm.

The node is a root folder of its own, with this machine's /usr and Debian's dnf to read.
The packages are tiny; their needs and their %config are those of OpenNebula's spec file.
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

packages = partial(role_script_command, "opennebula_repository", "packages.sh")
installed = partial(role_script_command, "opennebula_repository", "installed.sh")
updates = partial(role_script_command, "base", "updates.sh")
INSTALL = packages("install", "7.4", "opennebula-migration")
BACK = f"{packages('old-repository')} && {packages('old-packages')}"
KEY = "/etc/pki/rpm-gpg/RPM-GPG-KEY-opennebula"
OLD = [f"opennebula{end}-6.10.5" for end in ("", "-common", "-sunstone")]
NEW = [f"opennebula{end}-7.4.0" for end in ("", "-common", "-migration")]
#: A link to a folder in EL's npm (nodejs.spec), and a folder in NodeSource's nodejs.
NPM_MAN = "/opt/npm/man"
ENTER = """mount -n -t overlay -o "lowerdir=$1/usr:/usr" usr usr && mount -n -t proc proc proc &&
for one in null urandom; do touch dev/$one && mount -n --bind /dev/$one dev/$one || exit; done &&
exec chroot . env -i PATH=/opt/bin:/usr/bin:/usr/sbin PYTHONPYCACHEPREFIX=/pyc sh -c "$0"
"""
#: Debian lacks rpmrebuild. The real one, too, fails on a missing file unless it may leave it out.
RPMREBUILD = """#!/bin/sh
for word; do case $word in --directory=*) folder=${word#*=}/noarch ;; esac; done
case $* in *--comment-missing=yes*) ;; *) ! rpm -V "$word" | grep ^missing || exit ;; esac
mkdir -p "$folder" && cp /srv/6.10.5/noarch/"$word"-6*.rpm "$folder"
rpmsign --delsign "$folder"/*.rpm
"""


def build(
    top: Path, version: str, needs: dict[str, str], files: dict[str, str], arch: str = "noarch"
) -> None:
    """Build packages, with their source package. ``files`` has a line of %files for some."""
    spec = (
        f"Name: {next(iter(needs))}\nVersion: {version}\nRelease: 1.el9\nSummary: a\nLicense: a\n"
    )
    spec += "AutoReqProv: no\n"
    for number, (name, head) in enumerate(needs.items()):
        spec += f"%package -n {name}\nSummary: a\nAutoReqProv: no\n" if number else ""
        spec += f"{head}\n%description -n {name}\n%files -n {name}\n{files.get(name, '')}\n"
    spec += "%install\n"
    lines = [line for text in files.values() for line in text.splitlines()]
    for path in (line.split()[-1] for line in lines if not line.startswith("%dir")):
        own = top.parent / Path(path).name
        copy = own if own.exists() else "/dev/stdin"
        spec += f"echo {version} | install -D {copy} %{{buildroot}}{path}\n"
        spec += f"ln -sf /opt %{{buildroot}}{path}\n" if path == NPM_MAN else ""
    top.mkdir(exist_ok=True)
    (top / "spec").write_text(spec)
    macros = (f"_topdir {top}", f"_rpmdir {top}", f"_dbpath {top}/db", "__os_install_post %nil")
    defines = [f"--define={one}" for one in macros]
    argv = ["rpmbuild", "--quiet", "-ba", f"--target={arch}", *defines, top / "spec"]
    subprocess.run(argv, check=True)


class Node:
    """A node with the repositories ``system`` and ``opennebula``; /srv has their files."""

    def __init__(self, root: Path, debs: Path, url: str) -> None:
        self.root = root
        self.debs = debs
        self.url = url

    def put(self, file: str, text: str) -> None:
        (self.root / file).parent.mkdir(parents=True, exist_ok=True)
        (self.root / file).write_text(text)

    def run(self, script: str, code: int = 0) -> str:
        argv = ["unshare", "--mount", "--pid", "--fork", "sh", "-c", ENTER, script, self.debs]
        done = subprocess.run(
            argv, cwd=self.root, input="", capture_output=True, text=True, check=False
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout.strip() if code == 0 else done.stdout + done.stderr

    def use(self, folder: str, name: str = "opennebula", url_type: str = "baseurl") -> None:
        file = self.root / f"etc/yum.repos.d/{name}.repo"
        params = {"gpg_key": KEY, "signed_metadata": True, "url_type": url_type}
        text, _ = package_source._dnf_files(params, file, f"{self.url}/{folder}", "")[file]
        self.put(f"etc/yum.repos.d/{name}.repo", text.decode())

    def has(self, pattern: str = "opennebula*") -> list[str]:
        return sorted(self.run(f"rpm -qa --qf '%{{NAME}}-%{{VERSION}}\n' '{pattern}'").split())


@pytest.fixture(scope="module")
def model(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A node with 6.10.5, and without dnf's plugins."""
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
    (srv / "rpmrebuild").write_text(RPMREBUILD)
    shutil.copy(next(debs.rglob("dnf-plugins/download.py")), srv)
    for version, other in (("6.10.5", "sunstone"), ("7.4.0", "migration")):
        common = "Requires: opennebula-common = %{version}"
        needs = {"opennebula": common, "opennebula-common": "", f"opennebula-{other}": common}
        files = {
            "opennebula": "%config /etc/one/oned.conf\n%config /etc/one/tmrc\n/opt/oned",
            "opennebula-common": "/opt/common\n/var/lib/one/remotes/VERSION",
            f"opennebula-{other}": f"%config /etc/one/{other}.conf",
        }
        build(srv / version, version, needs, files)
    exact = "Requires: nodejs = %{version}"
    needs = {"nodejs": "Requires: nodejs-libs\nRecommends: npm", "nodejs-libs": "", "npm": exact}
    for folder, version in (("appstream", "16.20.2"), ("errata", "16.20.3")):
        build(srv / folder, version, needs, {"npm": NPM_MAN}, "x86_64")
    build(srv / "appstream", "16.20.2", {"nodejs-libs": ""}, {}, "i686")
    build(srv / "6.10.5", "6.10.5", {"opennebula-fireedge": "Requires: nodejs"}, {})
    files = {"nodejs": f"%dir {NPM_MAN}/\n{NPM_MAN}/npm.1"}
    build(srv / "7.2.0", "20.20.0", {"nodejs": ""}, files, "x86_64")
    needs = {"opennebula": "", "opennebula-common": ""}
    build(srv / "7.2.0", "7.2.0", needs | {"opennebula-fireedge": "Requires: nodejs >= 20"}, {})
    build(srv / "2", "2", {"glibc": ""}, {})
    for version in "12":
        kernel = {"kernel": "Provides: installonlypkg(kernel)", "openssl": ""}
        build(srv / version, version, kernel, {"kernel": f"/boot/vmlinuz-{version}-1.el9.x86_64"})
    tools = {"rpmrebuild": "/opt/bin/rpmrebuild", "dnf-plugins-core": "/opt/plugins/download.py"}
    build(srv / "1", "1", dict.fromkeys(tools, ""), tools)

    handler = type("Quiet", (SimpleHTTPRequestHandler,), {"log_message": lambda *_: None})
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(handler, directory=srv)) as server:
        node = Node(root, debs, f"http://127.0.0.1:{server.server_port}")
        node.put(
            "etc/rpm/macros", "%_dbpath /var/lib/rpm\n%_gpg_name vendor\n%__gpg /usr/bin/gpg\n"
        )
        node.put("etc/dnf/vars/releasever", "9\n")
        main = "gpgcheck=1\nbest=True\nskip_if_unavailable=False\nclean_requirements_on_remove=True"
        node.put("etc/dnf/dnf.conf", f"[main]\n{main}\npluginpath=/opt/plugins\n")
        node.put(KEY[1:], "")
        node.use("1", "system")
        node.use("6.10.5")
        threading.Thread(target=server.serve_forever).start()
        try:
            node.run(f"""set -e; mkdir /srv/empty
                gpg --batch --passphrase '' --quick-generate-key vendor rsa2048 sign
                gpg --armor --export >{KEY}; rpm --import {KEY}
                rpmsign --addsign /srv/*/*/*.rpm
                for one in /srv/*/; do
                    createrepo_c -q $one; gpg --armor --detach-sign $one/repodata/repomd.xml
                done
                dnf install -y opennebula opennebula-sunstone kernel openssl""")
            yield node
        finally:
            server.shutdown()


@pytest.fixture
def node(model: Node, tmp_path: Path) -> Node:
    subprocess.run(["cp", "-a", model.root, tmp_path / "root"], check=True)
    return Node(tmp_path / "root", model.debs, model.url)


def test_an_upgrade_drops_what_has_ended_keeps_edits_and_goes_back(node):
    node.run("cd /etc/one; echo mine | tee oned.conf sunstone.conf; echo stale >tmrc.rpmsave")
    assert not node.run(packages("newer"))
    node.run(packages("keep", "files"))
    assert not node.has("rpmrebuild")
    node.use("7.4.0")
    assert node.run(packages("newer")) == "7.4.0-1.el9"
    said = node.run(packages("fetch", "7.2", "opennebula"), code=1)
    assert "the repository has no opennebula 7.2, only 7.4.0-1.el9" in said
    node.run(packages("fetch", "7.4", "opennebula-migration"))
    assert node.has() == OLD and len(list(node.root.glob("var/cache/dnf/*/packages/*"))) == 3
    assert node.run(installed()) == "6.10.5"
    assert "6.10.5 is installed, and site.yml has 7.4" in node.run(installed("7.4"), code=3)
    for _ in range(2):
        node.run(INSTALL)
        assert node.has() == NEW and not node.run(installed("7.4"))
        said = node.run("cd /etc/one; cat oned.conf oned.conf.rpmnew tmrc")
        assert said.split() == ["mine", "7.4.0", "7.4.0"]
    node.run(BACK)
    assert node.has() == OLD and "/6.10.5" in node.run("cat /etc/yum.repos.d/opennebula.repo")
    said = node.run("cd /etc/one; cat oned.conf sunstone.conf tmrc /opt/oned")
    assert said.split() == ["mine", "mine", "6.10.5", "6.10.5"]


def test_nodejs_of_the_distribution_gives_way_to_the_vendor_s_and_comes_back(node):
    """OpenNebula's issue 7620."""
    node.use("appstream", "appstream")
    node.run(f"dnf install -y opennebula-fireedge && {packages('keep', 'files')}")
    node.use("7.2.0")
    before = ["nodejs-16.20.2", "nodejs-libs-16.20.2", "npm-16.20.2"]
    node.run(packages("fetch", "7.2", "opennebula"))
    assert f"file {NPM_MAN} from" in node.run("dnf upgrade -y --allowerasing nodejs", code=1)
    assert node.has("n*") == before
    for _ in range(2):
        node.run(packages("install", "7.2", "opennebula"))
        assert node.has("n*") == ["nodejs-20.20.0"]
    node.use("empty", "appstream")
    node.run(BACK)
    assert node.has("n*") == before and node.run(f"readlink {NPM_MAN}") == "/opt"


def test_nodejs_gives_way_after_a_nightly_update_and_a_killed_removal(node):
    node.use("appstream", "appstream")
    node.run(f"dnf install -y opennebula-fireedge && {packages('keep', 'files')}")
    node.use("errata", "errata")
    node.run("dnf upgrade -y nodejs nodejs-libs npm")
    node.use("7.2.0")
    install = packages("install", "7.2", "opennebula")
    killed = """#!/bin/sh\n/usr/bin/rpm "$@" && [ "$1" != --erase ]\n"""
    node.put("opt/bin/rpm", killed)
    assert node.run(f"chmod +x /opt/bin/rpm; ! {install} && rm /opt/bin/rpm; rpm -qa 'n*'")
    node.run(install)
    assert node.has("n*") == ["nodejs-20.20.0"]


def test_a_release_that_the_repository_has_dropped_is_rebuilt(node):
    node.use("empty")
    # As on a standby node, if that is a volume of the pair.
    node.run("rm -r /var/lib/one")
    node.run(packages("keep", "files"))
    node.use("7.4.0")
    node.run(f"{INSTALL} && {BACK}")
    assert node.has() == OLD and node.run("cat /opt/oned") == "6.10.5"
    for tool in ("dnf-plugins-core", "rpmrebuild"):
        assert node.has(tool) and all(package_repository(tool, major) for major in EL_MAJORS)


@pytest.mark.parametrize(
    ("step", "has", "version"), [(INSTALL, NEW, "7.4.0"), (BACK, OLD, "6.10.5")], ids=["on", "back"]
)
def test_after_a_power_cut_in_the_transaction(node, step, has, version):
    """rpm removes the old packages last. Here one is there twice, and one is half unpacked."""
    node.run(packages("keep", "files"))
    node.use("7.4.0")
    node.run("""touch /var/backups/b2ct/upgrade/changed && echo half >/opt/oned &&
        rpm --install --force /srv/7.4.0/noarch/opennebula-common-*""")
    node.run(step)
    assert node.has() == has
    assert node.run("cat /opt/oned /opt/common").split() == [version] * 2


def test_updates_leave_opennebula_out_and_take_a_new_kernel(node):
    node.put("opt/bin/uname", "#!/bin/sh\necho 1-1.el9.x86_64\n")
    (node.root / "opt/bin/uname").chmod(0o755)
    assert not node.run(updates("list")) and not node.run(updates("restart-needed"))
    # dnf asks for the key of a repository that it has no cache of.
    node.use("2", "system")
    node.use("7.4.0")
    node.run(updates("refresh"))
    assert node.run(updates("list")).split() == ["kernel", "openssl"]
    node.run(updates("install"))
    assert node.has() == OLD and node.has("kernel") == ["kernel-1", "kernel-2"]
    assert not node.run(updates("list"))
    assert node.run(updates("restart-needed")) == "a new kernel"
    node.run("rm /boot/vmlinuz-2*; dnf install -y glibc")
    assert node.run(updates("restart-needed")) == "updated packages"
    restarted = "echo btime $(date +%s) >/tmp/stat && mount -n --bind /tmp/stat /proc/stat"
    assert not node.run(f"{restarted} && {updates('restart-needed')}")
    node.use("gone", "system")
    assert "system" in node.run(updates("refresh"), code=1)


@pytest.mark.parametrize("url_type", ["metalink", "mirrorlist"])
def test_a_list_of_mirrors_is_read_only_under_its_own_option(model, node, url_type):
    index = (model.root / "srv/2/repodata/repomd.xml").read_bytes()
    metalink = f"""<metalink version="3.0" xmlns="http://www.metalinker.org/"><files>
        <file name="repomd.xml"><size>{len(index)}</size>
        <verification><hash type="sha256">{hashlib.sha256(index).hexdigest()}</hash></verification>
        <resources><url protocol="http" type="http">{node.url}/2/repodata/repomd.xml</url>
        </resources></file></files></metalink>"""
    model.put(f"srv/{url_type}", metalink if url_type == "metalink" else f"{node.url}/2\n")
    address = f"{url_type}?repo=a&arch=$basearch"
    node.use(address, "listed")
    assert "listed" in node.run("dnf upgrade -y openssl", code=1)
    node.use(address, "listed", url_type)
    node.run("dnf upgrade -y openssl")
    assert node.has("openssl") == ["openssl-2"]


def test_a_disabled_repository_hides_a_later_one_of_its_name(node):
    """Why `b2ct check` has a note on the names of the distribution's repositories."""
    node.use("2", "rt")
    assert "\nrt " in node.run("dnf repolist")
    node.put("etc/yum.repos.d/almalinux-rt.repo", f"[rt]\nbaseurl={node.url}/1\nenabled=0\n")
    assert "\nrt " not in node.run("dnf repolist")


def test_only_b2ct_update_replaces_held_packages(model, node):
    """kernel and openssl have the source package kernel here."""
    advisory = """<updates><update type="security"><id>SA-1</id><pkglist><collection>
        <package name="openssl" version="2" release="1.el9" epoch="0" arch="noarch"/>
        </collection></pkglist></update></updates>"""
    model.put("tmp/updateinfo.xml", advisory)
    model.run("""cp -r /srv/2 /srv/security && cd /srv/security/repodata &&
        modifyrepo_c /tmp/updateinfo.xml . && gpg --yes --armor --detach-sign repomd.xml""")
    node.put("opt/plugins/b2ct_hold.py", role_program("package_hold", "b2ct_hold.py"))
    node.put("opt/sbin/b2ct-held-packages", role_program("package_hold", "held-packages.sh"))
    (node.root / "opt/sbin/b2ct-held-packages").chmod(0o755)
    node.put("etc/dnf/plugins/b2ct-hold-test", "Package: src:kern*\nPackage: src:glibc\n")

    def run(script, code=0):
        return node.run(f"mount -n --bind /opt/sbin /usr/local/sbin && {script}", code)

    run("dnf reinstall -y openssl", code=1)
    node.use("security", "system")
    run("dnf upgrade -y && dnf upgrade -y --security && dnf install -y glibc")
    assert node.has("openssl") == ["openssl-1"]
    assert run("/opt/sbin/b2ct-held-packages security") == "openssl"
    assert run(updates("list")).split() == ["kernel", "openssl"]
    run(updates("install"))
    assert node.has("openssl") == ["openssl-2"]
    assert not run("/opt/sbin/b2ct-held-packages security")
    assert run("/opt/sbin/b2ct-held-packages plugin-folder").endswith("/dnf-plugins")

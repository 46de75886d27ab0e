"""Build a signed RPM repository that repackages Debian's programs under EL's names and paths.

The recipes in tests/images/el/*.yml define each package (see README.md there). Each Debian
dependency that no recipe contains becomes a separate package ``deb-<name>``.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from tests.containers.places import CACHE, EL_REPOSITORIES, RECIPES, ROOT
from tests.support.keys import exclusive_gpg_agent

_GPG_HOME = CACHE / "gpg"
_POOL = CACHE / "el-pool"
#: Left out of all packages, because no test reads them.
_DROPPED_PATHS = (
    "/usr/share/doc", "/usr/share/man", "/usr/share/locale", "/usr/share/info",
    "/usr/share/lintian", "/usr/share/doc-base", "/usr/share/bug", "/etc/init.d", "/etc/default",
    "/usr/share/bash-completion", "/usr/share/zsh",
)  # fmt: skip
#: Debian packages that have no equivalent on EL.
_DEBIAN_ONLY = frozenset({"debconf", "ucf", "lsb-base", "sysvinit-utils", "init-system-helpers"})
_USR_MERGE_PREFIX = re.compile(r"^/(bin|sbin|lib|lib32|lib64|libx32)(?=/|$)")


@dataclass(frozen=True)
class Package:
    """The recipe of one RPM in the EL-like test repository (see tests/images/el/README.md).

    ``from_`` names the Debian packages whose files it contains. ``move`` and ``drop`` relocate or
    omit paths, ``files`` and ``links`` add some, and ``pre`` and ``post`` are scriptlets.
    """

    name: str
    from_: tuple[str, ...] = ()
    move: Mapping[str, str] = field(default_factory=dict)
    drop: tuple[str, ...] = ()
    files: Mapping[str, Any] = field(default_factory=dict)
    links: Mapping[str, str] = field(default_factory=dict)
    requires: tuple[str, ...] = ()
    provides: tuple[str, ...] = ()
    users: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    pre: str = ""
    post: str = ""
    version: str = ""

    @classmethod
    def read(cls, name: str, data: Mapping[str, Any]) -> Package:
        """Create a package from its YAML recipe; an unknown key is an error."""
        allowed_keys = set(cls.__dataclass_fields__) - {"name", "from_"} | {"from"}
        if unknown := set(data or {}) - allowed_keys:
            raise SystemExit(f"tests/images/el: {name} has unknown keys {sorted(unknown)}")
        values = {("from_" if key == "from" else key): value for key, value in data.items()}
        for key in ("from_", "drop", "requires", "provides"):
            values[key] = tuple(values.get(key, ()))
        return cls(name=name, **values)

    @property
    def digest(self) -> str:
        """A short hash that identifies the recipe."""
        return hashlib.sha256(repr(self).encode()).hexdigest()[:12]


@dataclass(frozen=True)
class BasePackages:
    """The command that builds the image's preinstalled RPMs, and its output folder."""

    command: tuple[str, ...]
    folder: Path


# --- the signing key --------------------------------------------------------------------------


def key_file() -> Path:
    """Return the file with the public signing key; generate the key on first use."""
    file = CACHE / "RPM-GPG-KEY-baseos"
    if not file.exists():
        _GPG_HOME.mkdir(parents=True, exist_ok=True)
        _GPG_HOME.chmod(0o700)
        _gpg("--quick-generate-key", "b2ct tests (no real distribution)", "rsa3072", "sign", "0")
        text = _gpg("--armor", "--export")
        # Write and rename, so that rpm never reads a partial key.
        (CACHE / "key.part").write_text(text)
        (CACHE / "key.part").rename(file)
    return file


def public_key() -> str:
    """Return the public signing key in ASCII armor."""
    return key_file().read_text()


def _gpg(*arguments: str) -> str:
    base = ["gpg", "--homedir", str(_GPG_HOME), "--batch", "--yes", "--pinentry-mode", "loopback",
            "--passphrase", ""]  # fmt: skip
    with exclusive_gpg_agent(_GPG_HOME):
        result = subprocess.run([*base, *arguments], check=True, capture_output=True, text=True)
    return result.stdout


# --- the packages that the image has from the start -------------------------------------------


def base_packages(folder: Path, state: Path) -> BasePackages:
    """Return the command that builds empty RPMs, which tell rpm what the image already has."""
    rpm_folder = folder / "base-rpms"
    return BasePackages(
        (
            "env", f"PYTHONPATH={ROOT}", sys.executable, "-m", "tests.containers.el", "base",
            str(state / "status"), str(rpm_folder),
        ),
        rpm_folder,
    )  # fmt: skip


def make_base(status: Path, target: Path, recipe: Path = RECIPES / "el-base.yml") -> None:
    """Build the empty base RPMs into ``target``, with the versions from dpkg's status file.

    The recipe maps each RPM name to a Debian package, or to a list of that package and further
    names that the RPM provides.
    """
    versions = _dpkg_versions(status.read_text())
    specs = []
    for name, entry in yaml.safe_load(recipe.read_text()).items():
        debian_name, *provides = entry if isinstance(entry, list) else [entry]
        specs.append(_Rpm(name, versions[debian_name], provides=tuple(provides)))
    target.mkdir()
    _build_rpms(specs, target)


def _dpkg_versions(status: str) -> dict[str, str]:
    """Return the version of each package in the text of dpkg's status file."""
    return dict(re.findall(r"^Package: (\S+)\n(?:.+\n)*?Version: (\S+)", status, re.M))


# --- building ---------------------------------------------------------------------------------


@dataclass(frozen=True)
class _Rpm:
    """The inputs for building one RPM; ``tree`` is a folder that holds its files."""

    name: str
    debian_version: str
    tree: Path | None = None
    requires: tuple[str, ...] = ()
    provides: tuple[str, ...] = ()
    config: tuple[str, ...] = ()
    pre: str = ""
    post: str = ""

    @property
    def version(self) -> str:
        """Debian's version without epoch and revision, limited to characters that RPM allows."""
        without_epoch = self.debian_version.partition(":")[2] or self.debian_version
        return re.sub(r"[^A-Za-z0-9.~^]", ".", without_epoch.rpartition("-")[0] or without_epoch)


def _build_rpms(
    rpms: Iterable[_Rpm], target: Path, base_folders: frozenset[str] = frozenset()
) -> None:
    """Build the RPMs with a single rpmbuild call, sign them, and move them into ``target``."""
    rpms = list(rpms)
    if not rpms:
        return
    with tempfile.TemporaryDirectory(dir=CACHE) as temporary:
        work = Path(temporary)
        spec = [
            "%global debug_package %{nil}", "%global __os_install_post %{nil}",
            "%global _build_id_links none", "%global __check_files %{nil}",
            "%global _binary_payload w1.gzdio", "Name: b2ct-el", "Version: 1", "Release: 1",
            "Summary: tests", "License: various", "AutoReqProv: no", "%description", "tests",
        ]  # fmt: skip
        copies = []
        for index, rpm in enumerate(rpms):
            listing = work / f"files{index}"
            listing.write_text(_spec_file_list(rpm, base_folders))
            spec += [
                f"%package -n {rpm.name}", f"Version: {rpm.version}", "Release: 1.el9",
                f"Summary: {rpm.name} of the tests", "AutoReqProv: no",
                *(f"Requires: {name}" for name in rpm.requires),
                *(f"Provides: {name}" for name in rpm.provides),
                f"%description -n {rpm.name}", "A package of the tests.",
                *(["%pre -n " + rpm.name, rpm.pre] if rpm.pre else []),
                *(["%post -n " + rpm.name, rpm.post] if rpm.post else []),
                f"%files -n {rpm.name}" + (f" -f {listing}" if rpm.tree else ""),
                "%defattr(-,root,root,-)",
            ]  # fmt: skip
            if rpm.tree is not None:
                copies.append(f"cp -a {rpm.tree}/. %{{buildroot}}/")
        spec += ["%install", "mkdir -p %{buildroot}", *copies]
        (work / "el.spec").write_text("\n".join(spec) + "\n")
        result = subprocess.run(
            ["rpmbuild", "-bb", "--quiet", "--define", f"_topdir {work}", "--define",
             f"_rpmdir {work}/out", "--define", f"_dbpath {work}/db", str(work / "el.spec")],
            check=False, capture_output=True, text=True,
        )  # fmt: skip
        if result.returncode:
            raise SystemExit(f"rpmbuild fails:\n{result.stderr[-3000:]}")
        files = sorted((work / "out").rglob("*.rpm"))
        _sign(files, work)
        for file in files:
            shutil.move(file, target / file.name)


def _spec_file_list(rpm: _Rpm, base_folders: frozenset[str]) -> str:
    """Return an RPM's ``%files`` list, leaving out the folders that the base image has."""
    if rpm.tree is None:
        return ""
    lines = []
    for path in sorted(rpm.tree.rglob("*")):
        installed_path = "/" + str(path.relative_to(rpm.tree))
        if path.is_dir() and not path.is_symlink():
            if installed_path not in base_folders:
                lines.append(f'%dir "{installed_path}"')
        elif installed_path in rpm.config:
            lines.append(f'%config(noreplace) "{installed_path}"')
        else:
            # Escape glob characters: rpm expands them even in quotes.
            lines.append(
                '"' + re.sub(r"([*?\[\]{}\\])", r"\\\1", installed_path).replace("%", "%%") + '"'
            )
    return "\n".join(lines) + "\n"


def _sign(files: list[Path], work: Path) -> None:
    """Sign RPM files in place with the test key, which is generated on first use."""
    key_file()
    with exclusive_gpg_agent(_GPG_HOME):
        result = subprocess.run(
            ["rpmsign", "--define", f"__gpg {shutil.which('gpg')}", "--define",
             f"_gpg_path {_GPG_HOME}",
             "--define", "_gpg_name b2ct tests", "--define",
             "_gpg_sign_cmd_extra_args --batch --pinentry-mode loopback --passphrase ''",
             "--define", f"_dbpath {work}/db", "--addsign", *map(str, files)],
            check=False, capture_output=True, text=True,
        )  # fmt: skip
    if result.returncode:
        raise SystemExit(f"rpmsign fails:\n{result.stderr[-2000:]}")


# --- the repository ---------------------------------------------------------------------------


def recipes() -> dict[str, Package]:
    """Return the package recipes in tests/images/el, by package name."""
    packages: dict[str, Package] = {}
    for file in sorted((RECIPES / "el").glob("*.yml")):
        for name, data in (yaml.safe_load(file.read_text()) or {}).items():
            if name in packages:
                raise SystemExit(f"tests/images/el: {name} is described twice")
            packages[name] = Package.read(name, data)
    return packages


def update(state: Path) -> Path:
    """Return the repository for the current recipes, and build it if it is not cached.

    ``state`` is the folder with the base image's dpkg and apt state. Each RPM is cached in a pool
    under a hash of its inputs, so only changed ones are rebuilt. Several checkouts may share the
    cache, each with its own recipes.
    """
    packages = recipes()
    digest = hashlib.sha256(
        json.dumps([repr(packages), public_key(), state.name, _builder_digest()]).encode()
    ).hexdigest()
    repository = EL_REPOSITORIES / digest[:16]
    if repository.exists():
        return repository
    _POOL.mkdir(parents=True, exist_ok=True)
    base_folders = frozenset(line[1:] for line in (state / "folders").read_text().splitlines())
    rpm_name_by_deb = {deb: package.name for package in packages.values() for deb in package.from_}
    apt_state = _Apt(state)
    closures = {name: apt_state.closure(package.from_) for name, package in packages.items()}
    versions = {name: version for closure in closures.values() for name, version in closure.items()}
    downloads = apt_state.download(versions)
    build_key = hashlib.sha256((public_key() + _builder_digest()).encode()).hexdigest()[:8]
    with tempfile.TemporaryDirectory(dir=CACHE) as temporary:
        work = Path(temporary)
        pool_entries: list[Path] = []
        to_build: list[tuple[_Rpm, Path]] = []
        for name, version in sorted(versions.items()):
            if name not in rpm_name_by_deb:
                pool_entry = _POOL / f"deb-{name}_{version}_{build_key}".replace(":", ".")
                pool_entries.append(pool_entry)
                if not pool_entry.exists():
                    tree = _unpack(work / f"deb-{name}", [downloads[name]], Package(name))
                    to_build.append(
                        (
                            _Rpm(f"deb-{name}", version, tree, **_post_scriptlet(tree, "")),
                            pool_entry,
                        )
                    )
        for name, package in packages.items():
            deb_versions = [f"{deb}={versions.get(deb)}" for deb in package.from_]
            requires = tuple(
                sorted(
                    {rpm_name_by_deb.get(deb, f"deb-{deb}") for deb in closures[name]} - {name}
                    | set(package.requires)
                )
            )
            package_digest = hashlib.sha256(
                repr((deb_versions, requires, package, build_key)).encode()
            ).hexdigest()[:16]
            pool_entry = _POOL / f"el-{name}_{package_digest}"
            pool_entries.append(pool_entry)
            if not pool_entry.exists():
                debs = [downloads[deb] for deb in package.from_ if deb in downloads]
                tree = _unpack(work / f"el-{name}", debs, package)
                version = package.version or next((versions[deb] for deb in package.from_), "1")
                rpm = _Rpm(
                    name, version, tree, requires, package.provides, _config_files(tree),
                    pre=_useradd_script(package) + package.pre,
                    **_post_scriptlet(tree, package.post),
                )  # fmt: skip
                to_build.append((rpm, pool_entry))
        _build_into_pool(to_build, work, base_folders)
        _publish(pool_entries, work, repository)
    return repository


def _builder_digest() -> str:
    """Return a hash of this file, so that changing the builder invalidates the cache."""
    return hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:12]


def _build_into_pool(
    batch: list[tuple[_Rpm, Path]], work: Path, base_folders: frozenset[str]
) -> None:
    """Build a batch of RPMs, and move each atomically into its folder in the cache's pool."""
    out = work / "built"
    out.mkdir()
    _build_rpms([rpm for rpm, _ in batch], out, base_folders)
    for rpm, pool_entry in batch:
        staging = work / "pool-part"
        staging.mkdir()
        (file,) = out.glob(f"{rpm.name}-{rpm.version}-1.el9.*.rpm")
        file.rename(staging / file.name)
        staging.rename(pool_entry)


def _publish(pool_entries: list[Path], work: Path, target: Path) -> None:
    """Link pooled RPMs into a new signed repository, and move it atomically to ``target``."""
    staging = work / "repository"
    staging.mkdir()
    for pool_entry in pool_entries:
        for file in pool_entry.iterdir():
            os.link(file, staging / file.name)
    subprocess.run(
        ["createrepo_c", "--quiet", "--no-database", "--simple-md-filenames", str(staging)],
        check=True, capture_output=True,
    )  # fmt: skip
    _gpg("--armor", "--detach-sign", str(staging / "repodata/repomd.xml"))
    target.parent.mkdir(exist_ok=True)
    staging.rename(target)


def link_repository(repository: Path, target: Path) -> None:
    """Replace the files in a session's mounted folder with hard links to a repository's files."""
    (target / "repodata").mkdir(parents=True, exist_ok=True)
    relative_paths = {
        path.relative_to(repository) for path in repository.rglob("*") if path.is_file()
    }
    for path in target.rglob("*"):
        if path.is_file():
            path.unlink()
    for relative_path in relative_paths:
        os.link(repository / relative_path, target / relative_path)


def _unpack(tree: Path, debs: Iterable[Path], package: Package) -> Path:
    """Extract Debian packages into ``tree`` at EL's paths, and return ``tree``.

    The recipe's own files and links are added. A file is either its text, or a mapping with
    ``content`` and ``mode``.
    """
    raw = tree.with_name(tree.name + "-raw")
    raw.mkdir()
    tree.mkdir()
    for deb in debs:
        subprocess.run(["dpkg-deb", "--extract", str(deb), str(raw)], check=True)
    for path in sorted(raw.rglob("*")):
        if path.is_dir() and not path.is_symlink():
            el_path = _el_path("/" + str(path.relative_to(raw)), package)
            if el_path and not any(path.iterdir()):
                (tree / el_path[1:]).mkdir(parents=True, exist_ok=True)
                shutil.copystat(path, tree / el_path[1:])
            continue
        if el_path := _el_path("/" + str(path.relative_to(raw)), package):
            target = tree / el_path[1:]
            target.parent.mkdir(parents=True, exist_ok=True)
            path.rename(target)
    for file_path, file_spec in package.files.items():
        text, mode = (
            (file_spec, 0o644)
            if isinstance(file_spec, str)
            else (file_spec["content"], file_spec["mode"])
        )
        target = tree / file_path[1:]
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)
        target.chmod(int(mode, 8) if isinstance(mode, str) else mode)
    for file_path, link_target in package.links.items():
        target = tree / file_path[1:]
        target.parent.mkdir(parents=True, exist_ok=True)
        target.symlink_to(link_target)
    return tree


def _el_path(path: str, package: Package) -> str | None:
    """Return the EL path for a file of a Debian package, or None if the file is dropped."""
    merged = _USR_MERGE_PREFIX.sub(r"/usr/\1", path)
    for prefix in sorted((*_DROPPED_PATHS, *package.drop), key=len, reverse=True):
        if merged == prefix or merged.startswith(prefix + "/"):
            return None
    for prefix in sorted(package.move, key=len, reverse=True):
        if merged == prefix or merged.startswith(prefix + "/"):
            return package.move[prefix] + merged[len(prefix) :]
    return merged


def _config_files(tree: Path) -> tuple[str, ...]:
    """Return the installed paths of a package tree's files below /etc."""
    files = (path for path in (tree / "etc").rglob("*") if path.is_file())
    return tuple("/" + str(path.relative_to(tree)) for path in files)


def _useradd_script(package: Package) -> str:
    """Return the shell commands that create a package's system users and groups."""
    script = ""
    for name, account in package.users.items():
        uid = f"--uid {account['uid']} " if "uid" in account else ""
        gid = f"--gid {account['gid']} " if "gid" in account else ""
        home = account.get("home", "/")
        shell = account.get("shell", "/sbin/nologin")
        script += (
            f"getent group {name} >/dev/null || groupadd --system {gid}{name}\n"
            f"getent passwd {name} >/dev/null || useradd --system {uid}--gid {name}"
            f" --home-dir {home} --shell {shell} {name}\n"
        )
    return script


def _post_scriptlet(tree: Path, extra: str) -> dict[str, str]:
    """Return ``{"post": script}``, which emulates EL's file triggers and ends with ``extra``.

    The triggers create users and temporary files, and refresh systemd's and the linker's caches.
    """
    lines = []
    for folder, tool in (("sysusers.d", "systemd-sysusers"), ("tmpfiles.d", "systemd-tmpfiles")):
        names = sorted(path.name for path in (tree / "usr/lib" / folder).glob("*.conf"))
        if names:
            create = " --create" if tool == "systemd-tmpfiles" else ""
            lines.append(f"{tool}{create} {' '.join(names)} || :")
    if any((tree / "usr/lib/systemd/system").glob("*")):
        lines.append("[ ! -d /run/systemd/system ] || systemctl daemon-reload || :")
    if list(tree.glob("usr/lib/*/lib*.so*")):
        lines.append("ldconfig")
    return {"post": "\n".join([*lines, extra]).strip()}


class _Apt:
    """Run apt against the base image's dpkg state, to find and download missing packages."""

    def __init__(self, state: Path) -> None:
        self.state = state
        self.debs = CACHE / "debs"
        (self.debs / "partial").mkdir(parents=True, exist_ok=True)
        configuration = CACHE / "apt-of-el.conf"
        lists = state / "lists"
        (lists / "partial").mkdir(parents=True, exist_ok=True)
        from tests.containers import apt

        (CACHE / "apt-of-el.sources.list").write_text(apt.sources("bookworm"))
        configuration.write_text(
            f'Dir::State::status "{state}/status";\nDir::State::Lists "{lists}";\n'
            f'Dir::Etc::sourcelist "{CACHE}/apt-of-el.sources.list";\n'
            'Dir::Etc::sourceparts "/dev/null";\nDir::Etc::preferencesparts "/dev/null";\n'
            f'Dir::Cache "{CACHE}/apt-of-el";\nAPT::Sandbox::User "root";\n'
            f'Dir::State::extended_states "{CACHE}/apt-of-el.states";\n' + "\n".join(apt.options())
        )
        (CACHE / "apt-of-el").mkdir(exist_ok=True)
        self.environment = os.environ | {"APT_CONFIG": str(configuration), "LC_ALL": "C"}

    def closure(self, names: Iterable[str]) -> dict[str, str]:
        """Return the packages, with versions, that installing ``names`` would add to the image."""
        names = list(names)
        if not names:
            return {}
        output = self._apt("--simulate", "--no-install-recommends", "install", *names)
        versions = dict(re.findall(r"^Inst (\S+) (?:\[\S+\] )?\((\S+)", output, re.M))
        return {name: versions[name] for name in versions if name not in _DEBIAN_ONLY}

    def download(self, versions: Mapping[str, str]) -> dict[str, Path]:
        """Download the packages that are not cached yet, and return each package's .deb file."""
        missing = [
            f"{name}={version}"
            for name, version in versions.items()
            if not list(self.debs.glob(_deb_glob(name, version)))
        ]
        if missing:
            self._apt("download", *missing, cwd=self.debs)
        return {
            name: next(iter(self.debs.glob(_deb_glob(name, version))))
            for name, version in versions.items()
        }

    def _apt(self, *arguments: str, cwd: Path | None = None) -> str:
        """Run apt-get with the base image's state, and return its output; exit if it fails."""
        # Enable the package cache: containers turn it off in apt.conf.d, and then each call parses
        # all lists again.
        cache = "--option=Dir::Cache::pkgcache=pkgcache.bin"
        result = subprocess.run(
            ["apt-get", "-qq", cache, *arguments], env=self.environment, cwd=cwd, check=False,
            capture_output=True, text=True,
        )  # fmt: skip
        if result.returncode:
            raise SystemExit(f"apt-get {' '.join(arguments)[:200]} fails:\n{result.stderr[-2000:]}")
        return result.stdout


def _deb_glob(name: str, version: str) -> str:
    return f"{name}_{version.replace(':', '%3a')}_*.deb"


if __name__ == "__main__":
    _, action, status_file, target_folder = sys.argv
    assert action == "base"
    make_base(Path(status_file), Path(target_folder))

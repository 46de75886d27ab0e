"""Test published images with real minisign signatures, a web server, and tampered files."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import pty
import shutil
import signal
import subprocess
import sys
import termios
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
from click.testing import CliRunner

from b2ct.cli import main
from b2ct.downloads import download
from b2ct.image.build import find_stored_image, recipe_digest
from b2ct.image.recipe import Recipe, site_recipes
from b2ct.image.sharing.folder import LocalFolder, read_signed_list
from b2ct.image.store import SQUASHFS_FILE, Image, Manifest, add_to_store, images_folder
from b2ct.load import load_site
from b2ct.model import ReleaseId
from tests.support.doubles.web_server import WebServer
from tests.support.media.published_images import b2ct_image, make_signing_key, read_public_key
from tests.support.media.starters import BOOT_FILES
from tests.support.waiting import until

pytestmark = pytest.mark.integration

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"
DEBIAN = "debian-13"


def make_image(recipe: Recipe, content: str = "alpha", day: int = 1) -> Image:
    """Add a small image to the store, dated on that day of December 2026."""
    folder = images_folder() / ".test"
    folder.mkdir(parents=True)
    for name in (SQUASHFS_FILE, *BOOT_FILES):
        (folder / name).write_text(f"{name} {content}\n" * 2000)
    manifest = Manifest(
        release=recipe.release.id.value,
        recipe=recipe_digest(recipe),
        inputs=recipe_digest(recipe, content.encode()),
        date=f"2026-12-{day:02}T01:02:03Z",
        size=(folder / SQUASHFS_FILE).stat().st_size,
        unpacked=123456,
        files={
            path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in folder.iterdir()
        },
        packages={"sudo": "1.9"},
        settings=recipe.settings(),
    )
    return add_to_store(folder, manifest)


@dataclass
class Publisher:
    """A publisher with a key, a folder and a store; ``site`` is a site that trusts the key."""

    key: Path
    folder: Path
    site: Path
    recipe: Recipe

    def publish(self, content: str = "alpha", day: int = 1, *options: str) -> str:
        """Create an image with this content and date, publish it, and return its name."""
        image = make_image(self.recipe, content, day)
        result = b2ct_image(
            "publish", image.folder, self.folder, "--key", self.key, "--json", *options
        )
        name: str = json.loads(result.stdout)["name"]
        return name

    def upload(self, web: WebServer) -> None:
        """Replace the web server's files with those of the published folder."""
        web.files.clear()
        for path in self.folder.iterdir():
            web.put(f"/images/{path.name}", path.read_bytes())


@pytest.fixture
def publisher(tmp_path: Path) -> Publisher:
    key = make_signing_key(tmp_path, "torino")
    site = tmp_path / "site"
    site.mkdir()
    text = (EXAMPLE / "site.yml").read_text()
    install_section = f"install:\n  image_keys: {{torino: {read_public_key(key)}}}\n"
    (site / "site.yml").write_text(text.replace("install:\n", install_section))
    (recipe,) = site_recipes(load_site(site), ReleaseId.DEBIAN_13)
    return Publisher(key, tmp_path / "published", site, recipe)


@pytest.fixture
def switch_workstation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Return a function that switches to an empty store, as on another workstation."""

    def switch() -> None:
        monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "other-store"))

    return switch


def import_from(source: object, publisher: Publisher, *options: str, code: int = 0) -> str:
    """Run ``b2ct image import`` from a folder or URL, and return its output."""
    result = b2ct_image("import", source, publisher.site, "--release", DEBIAN, *options, code=code)
    return result.output


def store_is_empty(publisher: Publisher) -> bool:
    return (
        find_stored_image(publisher.recipe) is None
        and "no system image yet" in b2ct_image("list").output
    )


def test_published_image_is_imported_on_another_workstation(
    publisher: Publisher, tls_web: WebServer, switch_workstation
) -> None:
    name = publisher.publish("alpha", 1, "--publisher", "Ada, INFN Torino")
    assert name.startswith("debian-13-20261201-")
    original = find_stored_image(publisher.recipe)
    publisher.upload(tls_web)
    switch_workstation()
    output = b2ct_image("list", f"{tls_web.url}/images").output
    assert f"{name}: " in output
    assert "published by Ada, INFN Torino on " in output
    assert original.sha256 in import_from(f"{tls_web.url}/images", publisher)
    image = find_stored_image(publisher.recipe)
    assert image.folder != original.folder
    image.check()
    assert replace(image.manifest, publisher="", published="") == original.manifest
    # A second import fetches only the signature, the list and the manifest.
    earlier_requests = len(tls_web.asked)
    import_from(f"{tls_web.url}/images", publisher)
    assert [Path(request.path).suffix for request in tls_web.asked[earlier_requests:]] == [
        ".minisig",
        Path(tls_web.asked[earlier_requests + 1].path).suffix,
        ".json",
    ]


def test_published_folder_verifies_with_minisign_and_sha256sum(publisher: Publisher) -> None:
    publisher.publish()
    (checksum_file,) = publisher.folder.glob("SHA256SUMS-*")
    signature = publisher.folder / "SHA256SUMS.minisig"
    for argv in (
        [
            "minisign",
            "-V",
            "-P",
            read_public_key(publisher.key),
            "-x",
            signature,
            "-m",
            checksum_file,
        ],
        ["sha256sum", "--check", "--strict", checksum_file],
    ):
        subprocess.run(argv, cwd=publisher.folder, check=True, capture_output=True)


@pytest.mark.parametrize("suffix", [".squashfs", ".vmlinuz", ".json", "Z", ".minisig"])
def test_import_refuses_any_tampered_file(
    publisher: Publisher, switch_workstation, suffix: str
) -> None:
    """``suffix`` selects the file. "Z" ends the timestamp in the name of the checksum list."""
    publisher.publish()
    (path,) = (path for path in publisher.folder.iterdir() if path.name.endswith(suffix))
    content = path.read_text()
    # Change one letter, at a position that keeps the file's format valid.
    position = content.rindex("a") if suffix != ".minisig" else content.rindex("==") - 5
    letter = "b" if content[position] != "b" else "c"
    path.write_text(content[:position] + letter + content[position + 1 :])
    switch_workstation()
    output = import_from(publisher.folder, publisher, code=2)
    assert any(
        message in output for message in ("has changed", "is not the file of", "was changed")
    )
    assert store_is_empty(publisher)


def test_folder_signed_with_untrusted_key_is_refused(
    publisher: Publisher, tmp_path: Path, switch_workstation
) -> None:
    stranger = replace(publisher, key=make_signing_key(tmp_path, "stranger"))
    stranger.publish()
    switch_workstation()
    assert "is not one of: torino (" in import_from(publisher.folder, publisher, code=2)
    # The import also fails if the signature claims the ID of the trusted key.
    signature = publisher.folder / "SHA256SUMS.minisig"
    lines = signature.read_text().splitlines(keepends=True)
    raw, trusted = (base64.b64decode(text) for text in (lines[1], read_public_key(publisher.key)))
    lines[1] = base64.b64encode(raw[:2] + trusted[2:10] + raw[10:]).decode() + "\n"
    signature.write_text("".join(lines))
    assert "the signature on" in import_from(publisher.folder, publisher, code=2)
    assert store_is_empty(publisher)
    # The next publisher in this folder must not sign the stranger's files.
    make_image(publisher.recipe)
    output = b2ct_image("publish", publisher.folder, "--key", publisher.key, code=2).output
    assert "publish in a new folder" in output


def test_import_is_refused_if_site_has_no_image_keys(publisher: Publisher) -> None:
    publisher.publish()
    output = b2ct_image("import", publisher.folder, EXAMPLE, code=2).output
    assert "trusts no publisher" in output
    assert "image_keys" in output


def test_a_broken_download_is_resumed(
    publisher: Publisher, tls_web: WebServer, switch_workstation, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The server hangs up after 5000 bytes, and at once on each retry. A second import resumes.

    The system file is the fifth request from the end, before the four boot files.
    """
    monkeypatch.setattr(download.time, "sleep", lambda _: None)
    name = publisher.publish()
    publisher.upload(tls_web)
    switch_workstation()
    path = f"/images/{name}.{SQUASHFS_FILE}"
    tls_web.files[path].truncate = [5000, 0, 0, 0, 0, 0]
    output = import_from(f"{tls_web.url}/images", publisher, code=2)
    assert "the download is continued" in output
    assert store_is_empty(publisher)
    tls_web.files[path].truncate = []
    import_from(f"{tls_web.url}/images", publisher)
    assert tls_web.asked[-5].range == "bytes=5000-"
    find_stored_image(publisher.recipe).check()


def test_replayed_older_list_is_refused_without_accept_older(
    publisher: Publisher, tmp_path: Path, switch_workstation
) -> None:
    """An old copy of the folder is validly signed, but this workstation has seen a newer list."""
    publisher.publish("old", 1)
    shutil.copytree(publisher.folder, tmp_path / "replayed")
    publisher.publish("new", 2)
    switch_workstation()
    import_from(publisher.folder, publisher)
    shutil.rmtree(find_stored_image(publisher.recipe).folder)
    assert "already verified" in import_from(tmp_path / "replayed", publisher, code=2)
    assert find_stored_image(publisher.recipe) is None
    import_from(tmp_path / "replayed", publisher, "--accept-older")
    assert find_stored_image(publisher.recipe).manifest.date.startswith("2026-12-01")
    # --accept-older applies only once: the old list is refused again.
    assert "already verified" in import_from(tmp_path / "replayed", publisher, code=2)


def test_older_images_stay_until_they_are_removed(publisher: Publisher) -> None:
    names = [publisher.publish("one", 1), publisher.publish("two", 2)]
    listed = json.loads(b2ct_image("list", publisher.folder, "--json").stdout)
    assert [row["name"] for row in listed] == names[::-1]
    newest = publisher.publish("three", 3, "--remove-older")
    listed = json.loads(b2ct_image("list", publisher.folder, "--json").stdout)
    assert [row["name"] for row in listed] == [newest]
    remaining = {path.name.partition(".")[0] for path in publisher.folder.glob("debian-*")}
    assert remaining == {newest}


def test_a_revoked_image_is_refused_and_check_warns_of_it(
    publisher: Publisher, switch_workstation
) -> None:
    """Revoking keeps only the image's manifest. A wrong name gets a hint to the real one."""
    name = publisher.publish()
    switch_workstation()
    import_from(publisher.folder, publisher)
    output = b2ct_image(
        "revoke", "debian-13-x", publisher.folder, "--key", publisher.key, "--reason", "x", code=2
    )
    assert name in output.output
    b2ct_image(
        "revoke", name, publisher.folder, "--key", publisher.key, "--reason", "sshd has a hole"
    )
    assert sorted(path.suffix for path in publisher.folder.glob("debian-*")) == [".json"]
    assert "REVOKED: sshd has a hole" in b2ct_image("list", publisher.folder).output
    assert "was revoked: sshd has a hole" in import_from(publisher.folder, publisher, code=2)
    output = CliRunner().invoke(main, ["check", str(publisher.site)]).output
    assert "this system image of Debian 13 was revoked: sshd has a hole" in output
    usb_command = [
        "usb",
        "image",
        str(publisher.site),
        "--all",
        "--release",
        DEBIAN,
        "--from",
        "image",
    ]
    usb_result = CliRunner().invoke(main, [*usb_command, "-o", str(publisher.site / "key.img")])
    assert (usb_result.exit_code, "was revoked: sshd has a hole" in usb_result.output) == (2, True)
    # A newer image replaces the revoked one.
    publisher.publish("fixed", 2)
    import_from(publisher.folder, publisher)
    assert "a hole" not in CliRunner().invoke(main, ["check", str(publisher.site)]).output


def test_an_image_with_other_settings_is_refused_with_the_differences(
    publisher: Publisher, switch_workstation
) -> None:
    site_recipe = publisher.recipe
    packages = (*(name for name in site_recipe.packages if name != "sudo"), "telnetd")
    publisher.recipe = replace(site_recipe, packages=packages, locale="de_DE.UTF-8")
    publisher.publish()
    switch_workstation()
    output = import_from(publisher.folder, publisher, code=2)
    assert "locale: de_DE.UTF-8 instead of en_US.UTF-8; packages: telnetd instead of sudo" in output


def test_image_built_by_other_b2ct_version_is_refused(
    publisher: Publisher, switch_workstation, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Other build hooks stand for another version of b2ct."""
    publisher.publish()
    switch_workstation()
    (tmp_path / "other.sh").write_text("# another hook")
    monkeypatch.setattr(Recipe, "hooks", tmp_path)
    assert "another version of b2ct has built it" in import_from(
        publisher.folder, publisher, code=2
    )


def test_images_of_unknown_kind_are_not_listed_but_preserved(publisher: Publisher) -> None:
    publisher.publish()
    (checksum_file,) = publisher.folder.glob("SHA256SUMS-*")
    future_manifest = b'{"kind": "later", "disk": "later.qcow2"}'
    (publisher.folder / "later-1.json").write_bytes(future_manifest)
    text = (
        checksum_file.read_text() + f"{hashlib.sha256(future_manifest).hexdigest()}  later-1.json\n"
    )
    checksum_file.write_text(text)
    signature = publisher.folder / "SHA256SUMS.minisig"
    argv = ["minisign", "-S", "-s", publisher.key, "-m", checksum_file, "-x", signature]
    subprocess.run(argv, check=True, capture_output=True)
    assert len(json.loads(b2ct_image("list", publisher.folder, "--json").stdout)) == 1
    # The next signed list still contains the unknown image.
    publisher.publish("next", 2)
    assert "later-1.json" in read_signed_list(LocalFolder(publisher.folder), None).files


def test_signing_times_increase_even_within_one_second(publisher: Publisher) -> None:
    signing_times = []
    for day in (1, 2, 3):
        publisher.publish(str(day), day)
        signing_times.append(read_signed_list(LocalFolder(publisher.folder), None).signed_at)
    assert signing_times == sorted(set(signing_times))
    assert signing_times[0] <= datetime.now(UTC)


@pytest.mark.slow
def test_minisign_password_is_read_from_terminal_or_environment(
    publisher: Publisher, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A wrong password in a terminal publishes nothing; the right one in the variable works."""
    make_signing_key(publisher.key.parent, "torino", "open sesame")
    make_image(publisher.recipe)
    arguments = ["image", "publish", str(publisher.folder), "--key", str(publisher.key)]
    command = [sys.executable, "-c", "from b2ct.cli import main; main()", *arguments]
    pty_master, terminal = pty.openpty()
    with subprocess.Popen(command, stdin=terminal, stderr=subprocess.PIPE) as process:
        stderr = b""
        while b"Password: " not in stderr:
            chunk = os.read(process.stderr.fileno(), 1000)
            assert chunk, stderr
            stderr += chunk
        # minisign discards input that arrives before it has turned off the echo.
        until("the echo is off", lambda: not termios.tcgetattr(terminal)[3] & termios.ECHO)
        os.write(pty_master, b"open barley\n")
        stderr += process.stderr.read()
    os.close(pty_master)
    os.close(terminal)
    assert process.returncode == 2
    assert b"Wrong password" in stderr
    assert b"see its message above" in stderr
    assert [path.name for path in publisher.folder.iterdir()] == [".lock"]
    monkeypatch.setenv("B2CT_MINISIGN_PASSWORD", "open sesame")
    b2ct_image(*arguments[1:])
    assert read_signed_list(
        LocalFolder(publisher.folder), {"": read_public_key(publisher.key)}
    ).files


def kill_at_rename(step: int, *arguments: object) -> bool:
    """Run b2ct in a child process, and kill it just before its ``step``-th rename.

    Return whether it was killed. If it renames fewer files and folders, it finishes normally.
    """
    child = os.fork()
    if child == 0:
        countdown = [step]

        def with_countdown(rename):
            def call(*names: object) -> None:
                countdown[0] -= 1
                if countdown[0] == 0:
                    os.kill(os.getpid(), signal.SIGKILL)
                rename(*names)

            return call

        os.rename, os.replace = with_countdown(os.rename), with_countdown(os.replace)
        os._exit(CliRunner().invoke(main, ["image", *map(str, arguments)]).exit_code)
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert code in (0, -signal.SIGKILL)
    return code != 0


def test_a_killed_publication_changes_nothing_for_readers(
    publisher: Publisher, tmp_path: Path
) -> None:
    """Kill `image publish` before its first rename, then its second, and so on until it ends.

    After each kill, the signed list must be valid and name only the earlier image.
    """
    earlier_name = publisher.publish("former", 1)
    image = make_image(publisher.recipe, "next", 2)
    trusted = {"torino": read_public_key(publisher.key)}
    for step in range(1, 20):
        folder = tmp_path / f"killed-{step}"
        shutil.copytree(publisher.folder, folder)
        arguments = ("publish", image.folder, folder, "--key", publisher.key)
        killed = kill_at_rename(step, *arguments)
        listed = read_signed_list(LocalFolder(folder), trusted).files
        for name, sha256 in listed.items():
            assert hashlib.sha256((folder / name).read_bytes()).hexdigest() == sha256
        assert len({name.partition(".")[0] for name in listed}) == (1 if killed else 2)
        if not killed:
            break
        # The next run completes the publication, and removes the leftovers.
        b2ct_image(*arguments)
        listed = read_signed_list(LocalFolder(folder), trusted).files
        remaining = {
            path.name for path in folder.iterdir() if not path.name.startswith("SHA256SUMS")
        }
        assert remaining == {*listed, ".lock"}
        assert any(name.startswith(earlier_name) for name in listed)
    assert step == len(image.manifest.files) + 4  # manifest, list, signature


@pytest.mark.slow
def test_killed_import_leaves_no_usable_image_and_can_be_repeated(
    publisher: Publisher, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Kill `image import` before its first rename, then its second, and so on until it ends."""
    publisher.publish()
    for step in range(1, 20):
        monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / f"store-{step}"))
        arguments = ("import", publisher.folder, publisher.site, "--release", DEBIAN)
        if not kill_at_rename(step, *arguments):
            break
        assert store_is_empty(publisher)
        b2ct_image(*arguments)
        find_stored_image(publisher.recipe).check()
        remaining = {path.name for path in images_folder().iterdir()}
        locks = {".lock", ".publishers.lock"}
        assert remaining == {
            *locks,
            "publishers.json",
            find_stored_image(publisher.recipe).folder.name,
        }
    assert step == len(BOOT_FILES) + 4  # publishers.json, the system, the image's folder


def test_revocation_also_applies_on_publisher_workstation(publisher: Publisher) -> None:
    """`b2ct check` reports it there too, and fails if the record of revocations is damaged."""
    name = publisher.publish()
    b2ct_image(
        "revoke", name, publisher.folder, "--key", publisher.key, "--reason", "sshd has a hole"
    )
    check = ["check", str(publisher.site)]
    assert "was revoked: sshd has a hole" in CliRunner().invoke(main, check).output
    (images_folder() / "publishers.json").write_text("{")
    result = CliRunner().invoke(main, check)
    assert result.exit_code == 2
    assert "lists the revoked images: it is damaged" in " ".join(result.output.split())

"""Published images: real signatures of minisign, a web server, and what an attacker could do."""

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
from b2ct.image.build import find_stored_image, recipe_digest
from b2ct.image.recipe import Recipe, site_recipes
from b2ct.image.sharing.folder import LocalFolder, read_signed_list
from b2ct.image.store import SQUASHFS_FILE, Image, Manifest, add_to_store, images_folder
from b2ct.load import load_site
from b2ct.model import ReleaseId
from b2ct.vendor import download
from tests.support.doubles.web_server import WebServer
from tests.support.media.published_images import b2ct_image, make_signing_key, read_public_key
from tests.support.media.starters import BOOT_FILES
from tests.support.waiting import until

pytestmark = pytest.mark.integration

EXAMPLE = Path(__file__).resolve().parents[3] / "inventories/example"
DEBIAN = "debian-13"


def make_image(recipe: Recipe, content: str = "alpha", day: int = 1) -> Image:
    """Add a small image to the store, as a build of that day."""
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
        image = make_image(self.recipe, content, day)
        done = b2ct_image(
            "publish", image.folder, self.folder, "--key", self.key, "--json", *options
        )
        name: str = json.loads(done.stdout)["name"]
        return name

    def upload(self, web: WebServer) -> None:
        web.files.clear()
        for path in self.folder.iterdir():
            web.put(f"/images/{path.name}", path.read_bytes())


@pytest.fixture
def publisher(tmp_path: Path) -> Publisher:
    key = make_signing_key(tmp_path, "torino")
    site = tmp_path / "site"
    site.mkdir()
    text = (EXAMPLE / "site.yml").read_text()
    keys = f"install:\n  image_keys: {{torino: {read_public_key(key)}}}\n"
    (site / "site.yml").write_text(text.replace("install:\n", keys))
    (recipe,) = site_recipes(load_site(site), ReleaseId.DEBIAN_13)
    return Publisher(key, tmp_path / "published", site, recipe)


@pytest.fixture
def elsewhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Continue on another workstation, whose store is empty."""

    def switch() -> None:
        monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / "other-store"))

    return switch


def import_from(source: object, publisher: Publisher, *options: str, code: int = 0) -> str:
    done = b2ct_image("import", source, publisher.site, "--release", DEBIAN, *options, code=code)
    return done.output


def nothing_is_there(publisher: Publisher) -> bool:
    return (
        find_stored_image(publisher.recipe) is None
        and "no system image yet" in b2ct_image("list").output
    )


def test_an_image_goes_to_another_workstation(
    publisher: Publisher, tls_web: WebServer, elsewhere
) -> None:
    name = publisher.publish("alpha", 1, "--publisher", "Ada, INFN Torino")
    assert name.startswith("debian-13-20261201-")
    here = find_stored_image(publisher.recipe)
    publisher.upload(tls_web)
    elsewhere()
    told = b2ct_image("list", f"{tls_web.url}/images").output
    assert f"{name}: " in told
    assert "published by Ada, INFN Torino on " in told
    assert here.sha256 in import_from(f"{tls_web.url}/images", publisher)
    image = find_stored_image(publisher.recipe)
    assert image.folder != here.folder
    image.check()
    assert replace(image.manifest, publisher="", published="") == here.manifest
    # The next import needs no download.
    asked = len(tls_web.asked)
    import_from(f"{tls_web.url}/images", publisher)
    assert [Path(request.path).suffix for request in tls_web.asked[asked:]] == [
        ".minisig",
        Path(tls_web.asked[asked + 1].path).suffix,
        ".json",
    ]


def test_the_folder_can_be_checked_by_hand(publisher: Publisher) -> None:
    publisher.publish()
    (listed,) = publisher.folder.glob("SHA256SUMS-*")
    signature = publisher.folder / "SHA256SUMS.minisig"
    for argv in (
        ["minisign", "-V", "-P", read_public_key(publisher.key), "-x", signature, "-m", listed],
        ["sha256sum", "--check", "--strict", listed],
    ):
        subprocess.run(argv, cwd=publisher.folder, check=True, capture_output=True)


@pytest.mark.parametrize("suffix", [".squashfs", ".vmlinuz", ".json", "Z", ".minisig"])
def test_a_changed_file_is_refused(publisher: Publisher, elsewhere, suffix: str) -> None:
    publisher.publish()
    (path,) = (path for path in publisher.folder.iterdir() if path.name.endswith(suffix))
    content = path.read_text()
    # Another letter at a place that keeps the file's format.
    place = content.rindex("a") if suffix != ".minisig" else content.rindex("==") - 5
    letter = "b" if content[place] != "b" else "c"
    path.write_text(content[:place] + letter + content[place + 1 :])
    elsewhere()
    told = import_from(publisher.folder, publisher, code=2)
    assert any(words in told for words in ("has changed", "is not the file of", "was changed"))
    assert nothing_is_there(publisher)


def test_a_strangers_key_is_refused(publisher: Publisher, tmp_path: Path, elsewhere) -> None:
    stranger = replace(publisher, key=make_signing_key(tmp_path, "stranger"))
    stranger.publish()
    elsewhere()
    assert "is not one of: torino (" in import_from(publisher.folder, publisher, code=2)
    # … also if the signature pretends to be of the trusted key.
    signature = publisher.folder / "SHA256SUMS.minisig"
    lines = signature.read_text().splitlines(keepends=True)
    raw, trusted = (base64.b64decode(text) for text in (lines[1], read_public_key(publisher.key)))
    lines[1] = base64.b64encode(raw[:2] + trusted[2:10] + raw[10:]).decode() + "\n"
    signature.write_text("".join(lines))
    assert "the signature on" in import_from(publisher.folder, publisher, code=2)
    assert nothing_is_there(publisher)
    # Who publishes here next must not sign what the stranger has put there.
    make_image(publisher.recipe)
    told = b2ct_image("publish", publisher.folder, "--key", publisher.key, code=2).output
    assert "publish in a new folder" in told


def test_a_site_without_keys_imports_nothing(publisher: Publisher) -> None:
    publisher.publish()
    told = b2ct_image("import", publisher.folder, EXAMPLE, code=2).output
    assert "trusts no publisher" in told
    assert "image_keys" in told


def test_a_broken_download_is_resumed(
    publisher: Publisher, tls_web: WebServer, elsewhere, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(download.time, "sleep", lambda _: None)
    name = publisher.publish()
    publisher.upload(tls_web)
    elsewhere()
    path = f"/images/{name}.{SQUASHFS_FILE}"
    tls_web.files[path].truncate = [5000, 0, 0, 0, 0, 0]
    told = import_from(f"{tls_web.url}/images", publisher, code=2)
    assert "the download is continued" in told
    assert nothing_is_there(publisher)
    tls_web.files[path].truncate = []
    import_from(f"{tls_web.url}/images", publisher)
    assert tls_web.asked[-5].range == "bytes=5000-"
    find_stored_image(publisher.recipe).check()


def test_an_old_list_is_refused(publisher: Publisher, tmp_path: Path, elsewhere) -> None:
    publisher.publish("old", 1)
    shutil.copytree(publisher.folder, tmp_path / "replayed")
    publisher.publish("new", 2)
    elsewhere()
    import_from(publisher.folder, publisher)
    shutil.rmtree(find_stored_image(publisher.recipe).folder)
    assert "already verified" in import_from(tmp_path / "replayed", publisher, code=2)
    assert find_stored_image(publisher.recipe) is None
    import_from(tmp_path / "replayed", publisher, "--accept-older")
    assert find_stored_image(publisher.recipe).manifest.date.startswith("2026-12-01")
    # That was an exception: the next old list is refused, too.
    assert "already verified" in import_from(tmp_path / "replayed", publisher, code=2)


def test_older_images_stay_until_they_are_removed(publisher: Publisher) -> None:
    names = [publisher.publish("one", 1), publisher.publish("two", 2)]
    listed = json.loads(b2ct_image("list", publisher.folder, "--json").stdout)
    assert [row["name"] for row in listed] == names[::-1]
    newest = publisher.publish("three", 3, "--remove-older")
    listed = json.loads(b2ct_image("list", publisher.folder, "--json").stdout)
    assert [row["name"] for row in listed] == [newest]
    left = {path.name.partition(".")[0] for path in publisher.folder.glob("debian-*")}
    assert left == {newest}


def test_a_revoked_image_is_refused_and_check_warns_of_it(publisher: Publisher, elsewhere) -> None:
    name = publisher.publish()
    elsewhere()
    import_from(publisher.folder, publisher)
    told = b2ct_image(
        "revoke", "debian-13-x", publisher.folder, "--key", publisher.key, "--reason", "x", code=2
    )
    assert name in told.output
    b2ct_image(
        "revoke", name, publisher.folder, "--key", publisher.key, "--reason", "sshd has a hole"
    )
    assert sorted(path.suffix for path in publisher.folder.glob("debian-*")) == [".json"]
    assert "REVOKED: sshd has a hole" in b2ct_image("list", publisher.folder).output
    assert "was revoked: sshd has a hole" in import_from(publisher.folder, publisher, code=2)
    told = CliRunner().invoke(main, ["check", str(publisher.site)]).output
    assert "this system image of Debian 13 was revoked: sshd has a hole" in told
    key = ["usb", "image", str(publisher.site), "--all", "--release", DEBIAN, "--from", "image"]
    made = CliRunner().invoke(main, [*key, "-o", str(publisher.site / "key.img")])
    assert (made.exit_code, "was revoked: sshd has a hole" in made.output) == (2, True)
    # A newer one takes its place.
    publisher.publish("fixed", 2)
    import_from(publisher.folder, publisher)
    assert "a hole" not in CliRunner().invoke(main, ["check", str(publisher.site)]).output


def test_an_image_with_other_settings_is_refused_with_the_differences(
    publisher: Publisher, elsewhere
) -> None:
    wanted = publisher.recipe
    packages = (*(name for name in wanted.packages if name != "sudo"), "telnetd")
    publisher.recipe = replace(wanted, packages=packages, locale="de_DE.UTF-8")
    publisher.publish()
    elsewhere()
    told = import_from(publisher.folder, publisher, code=2)
    assert "locale: de_DE.UTF-8 instead of en_US.UTF-8; packages: telnetd instead of sudo" in told


def test_an_image_of_another_b2ct_is_refused(
    publisher: Publisher, elsewhere, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    publisher.publish()
    elsewhere()
    (tmp_path / "other.sh").write_text("# another hook")
    monkeypatch.setattr(Recipe, "hooks", tmp_path)
    assert "another version of b2ct has built it" in import_from(
        publisher.folder, publisher, code=2
    )


def test_images_of_a_kind_that_is_not_known_yet_are_left_out(publisher: Publisher) -> None:
    publisher.publish()
    (listed,) = publisher.folder.glob("SHA256SUMS-*")
    later = b'{"kind": "later", "disk": "later.qcow2"}'
    (publisher.folder / "later-1.json").write_bytes(later)
    text = listed.read_text() + f"{hashlib.sha256(later).hexdigest()}  later-1.json\n"
    listed.write_text(text)
    signature = publisher.folder / "SHA256SUMS.minisig"
    argv = ["minisign", "-S", "-s", publisher.key, "-m", listed, "-x", signature]
    subprocess.run(argv, check=True, capture_output=True)
    assert len(json.loads(b2ct_image("list", publisher.folder, "--json").stdout)) == 1
    # A new list keeps them.
    publisher.publish("next", 2)
    assert "later-1.json" in read_signed_list(LocalFolder(publisher.folder), None).files


def test_a_list_is_newer_than_the_last_one_even_if_the_clock_is_not(publisher: Publisher) -> None:
    moments = []
    for day in (1, 2, 3):
        publisher.publish(str(day), day)
        moments.append(read_signed_list(LocalFolder(publisher.folder), None).signed_at)
    assert moments == sorted(set(moments))
    assert moments[0] <= datetime.now(UTC)


@pytest.mark.slow
def test_the_password_comes_from_the_terminal_or_the_environment(
    publisher: Publisher, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_signing_key(publisher.key.parent, "torino", "open sesame")
    make_image(publisher.recipe)
    arguments = ["image", "publish", str(publisher.folder), "--key", str(publisher.key)]
    command = [sys.executable, "-c", "from b2ct.cli import main; main()", *arguments]
    ours, terminal = pty.openpty()
    with subprocess.Popen(command, stdin=terminal, stderr=subprocess.PIPE) as asking:
        told = b""
        while b"Password: " not in told:
            more = os.read(asking.stderr.fileno(), 1000)
            assert more, told
            told += more
        # minisign drops what was typed before it has turned off the echo.
        until("the echo is off", lambda: not termios.tcgetattr(terminal)[3] & termios.ECHO)
        os.write(ours, b"open barley\n")
        told += asking.stderr.read()
    os.close(ours)
    os.close(terminal)
    assert asking.returncode == 2
    assert b"Wrong password" in told
    assert b"see its message above" in told
    assert [path.name for path in publisher.folder.iterdir()] == [".lock"]
    monkeypatch.setenv("B2CT_MINISIGN_PASSWORD", "open sesame")
    b2ct_image(*arguments[1:])
    assert read_signed_list(
        LocalFolder(publisher.folder), {"": read_public_key(publisher.key)}
    ).files


def killed_at(step: int, *arguments: object) -> bool:
    """Run b2ct in a process that is killed before it renames a file or folder for the nth time.

    Return False if it does so less often: then it has done its work.
    """
    child = os.fork()
    if child == 0:
        left = [step]

        def counted(rename):
            def call(*names: object) -> None:
                left[0] -= 1
                if left[0] == 0:
                    os.kill(os.getpid(), signal.SIGKILL)
                rename(*names)

            return call

        os.rename, os.replace = counted(os.rename), counted(os.replace)
        os._exit(CliRunner().invoke(main, ["image", *map(str, arguments)]).exit_code)
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert code in (0, -signal.SIGKILL)
    return code != 0


def test_a_killed_publication_changes_nothing_for_readers(
    publisher: Publisher, tmp_path: Path
) -> None:
    former = publisher.publish("former", 1)
    image = make_image(publisher.recipe, "next", 2)
    trusted = {"torino": read_public_key(publisher.key)}
    for step in range(1, 20):
        folder = tmp_path / f"killed-{step}"
        shutil.copytree(publisher.folder, folder)
        arguments = ("publish", image.folder, folder, "--key", publisher.key)
        killed = killed_at(step, *arguments)
        listed = read_signed_list(LocalFolder(folder), trusted).files
        for name, sha256 in listed.items():
            assert hashlib.sha256((folder / name).read_bytes()).hexdigest() == sha256
        assert len({name.partition(".")[0] for name in listed}) == (1 if killed else 2)
        if not killed:
            break
        # The next run completes it, and removes what was left.
        b2ct_image(*arguments)
        listed = read_signed_list(LocalFolder(folder), trusted).files
        left = {path.name for path in folder.iterdir() if not path.name.startswith("SHA256SUMS")}
        assert left == {*listed, ".lock"}
        assert any(name.startswith(former) for name in listed)
    assert step == len(image.manifest.files) + 4  # manifest, list, signature


@pytest.mark.slow
def test_a_killed_import_leaves_nothing_that_could_be_used(
    publisher: Publisher, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    publisher.publish()
    for step in range(1, 20):
        monkeypatch.setenv("B2CT_BASE_DIR", str(tmp_path / f"store-{step}"))
        arguments = ("import", publisher.folder, publisher.site, "--release", DEBIAN)
        if not killed_at(step, *arguments):
            break
        assert nothing_is_there(publisher)
        b2ct_image(*arguments)
        find_stored_image(publisher.recipe).check()
        left = {path.name for path in images_folder().iterdir()}
        locks = {".lock", ".publishers.lock"}
        assert left == {*locks, "publishers.json", find_stored_image(publisher.recipe).folder.name}
    assert step == len(BOOT_FILES) + 4  # publishers.json, the system, the image's folder


def test_who_revokes_an_image_no_longer_uses_it(publisher: Publisher) -> None:
    name = publisher.publish()
    b2ct_image(
        "revoke", name, publisher.folder, "--key", publisher.key, "--reason", "sshd has a hole"
    )
    check = ["check", str(publisher.site)]
    assert "was revoked: sshd has a hole" in CliRunner().invoke(main, check).output
    (images_folder() / "publishers.json").write_text("{")
    done = CliRunner().invoke(main, check)
    assert done.exit_code == 2
    assert "lists the revoked images: it is damaged" in " ".join(done.output.split())

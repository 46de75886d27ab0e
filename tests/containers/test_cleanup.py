"""A scenario removes only what has its label; tested with real podman in a throw-away store."""

import os
import tarfile

import pytest

from tests.containers import session as sessions
from tests.containers.places import ROOT, SCENARIOS
from tests.containers.session import Session

pytestmark = pytest.mark.slow
IMAGE = "localhost/mine"


@pytest.fixture
def user_store():
    """Yield a session whose podman holds an unrelated image, volume and two containers."""
    session = Session(f"cleanup-{os.getpid()}")
    try:
        session.start()
        archive = session.folder / "image.tar"
        with tarfile.open(archive, "w") as image:
            image.add(ROOT / "LICENSE", "LICENSE")
        podman(session, "import", str(archive), IMAGE)
        podman(session, "volume", "create", "my-volume")
        podman(session, "create", "--name=my-database", "--volume=/data", IMAGE, "/x")
        podman(session, "create", "--name=other", "--label=b2ct.session=other", IMAGE, "/x")
        yield session
    finally:
        session.stop()


def podman(session, *arguments):
    result = session.run(["podman", *arguments], capture_output=True)
    assert result.returncode == 0, result.stderr
    return result.stdout


def store_contents(session):
    return {
        "containers": sorted(podman(session, "ps", "--all", "--format={{.Names}}").split()),
        "volumes": sorted(podman(session, "volume", "ls", "--quiet").split()),
        "networks": sorted(podman(session, "network", "ls", "--quiet").split()),
        "images": sorted(podman(session, "images", "--quiet").split()),
    }


def test_plain_molecule_refuses_runner_only_scenario_and_removes_nothing(user_store):
    """The scenario batch needs tools/molecule. Unsetting B2CT_SESSION imitates plain `molecule`.

    Molecule still cleans up after the refusal, which must spare the user's network "service".
    """
    podman(user_store, "network", "create", "service")
    before = store_contents(user_store)
    assert len(before["volumes"]) == 2
    argv = ["env", "--unset=B2CT_SESSION", "molecule", "test", "--scenario-name=batch"]
    # With colours, Molecule wraps the message inside a frame.
    result = user_store.run(
        argv, extra={"B2CT_ENGINE": "podman", "NO_COLOR": "1"}, capture_output=True
    )
    assert store_contents(user_store) == before
    assert result.returncode != 0
    assert "make molecule SCENARIO=batch" in " ".join((result.stdout + result.stderr).split())


def test_destroy_removes_only_what_has_the_label_of_the_session(user_store):
    podman(user_store, "network", "create", "my-network")
    before = store_contents(user_store)
    label = f"--label={user_store.label}"
    podman(user_store, "network", "create", label, "service")
    podman(user_store, "create", label, "--network=service", "--volume=/data", IMAGE, "/x")
    # The second run finds nothing with the label.
    for _ in range(2):
        destroy = ["ansible-playbook", str(SCENARIOS / "shared/destroy.yml")]
        result = user_store.run(destroy, capture_output=True)
        assert result.returncode == 0, result.stdout + result.stderr
        assert store_contents(user_store) == before


def test_cleanup_removes_dead_session_folder_but_not_other_folders(tmp_path, monkeypatch):
    """Both folders are old, but only the one with the marker file b2ct-session is a session's."""
    monkeypatch.setattr(sessions, "SESSIONS", tmp_path)
    for name in ("dead/b2ct-session", "mine/notes"):
        file = tmp_path / name
        file.parent.mkdir()
        file.touch()
        os.utime(file.parent, (0, 0))
    sessions.remove_dead_sessions()
    assert [folder.name for folder in tmp_path.iterdir()] == ["mine"]

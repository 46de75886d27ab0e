"""With the real podman in a throw-away store: a scenario removes only what has its label."""

import os
import tarfile

import pytest

from tests.containers import session as sessions
from tests.containers.places import ROOT, SCENARIOS
from tests.containers.session import Session

pytestmark = pytest.mark.slow
IMAGE = "localhost/mine"


@pytest.fixture
def store():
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
    done = session.run(["podman", *arguments], capture_output=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


def contents(session):
    return {
        "containers": sorted(podman(session, "ps", "--all", "--format={{.Names}}").split()),
        "volumes": sorted(podman(session, "volume", "ls", "--quiet").split()),
        "networks": sorted(podman(session, "network", "ls", "--quiet").split()),
        "images": sorted(podman(session, "images", "--quiet").split()),
    }


def test_plain_molecule_stops_where_it_needs_the_runner_and_removes_nothing(store):
    podman(store, "network", "create", "service")
    before = contents(store)
    assert len(before["volumes"]) == 2
    argv = ["env", "--unset=B2CT_SESSION", "molecule", "test", "--scenario-name=batch"]
    # With colours, Molecule wraps the message inside a frame.
    done = store.run(argv, extra={"B2CT_ENGINE": "podman", "NO_COLOR": "1"}, capture_output=True)
    assert contents(store) == before
    assert done.returncode != 0
    assert "make molecule SCENARIO=batch" in " ".join((done.stdout + done.stderr).split())


def test_destroy_removes_only_what_has_the_label_of_the_session(store):
    podman(store, "network", "create", "my-network")
    before = contents(store)
    label = f"--label={store.label}"
    podman(store, "network", "create", label, "service")
    podman(store, "create", label, "--network=service", "--volume=/data", IMAGE, "/x")
    # The second run finds nothing with the label.
    for _ in range(2):
        destroy = ["ansible-playbook", str(SCENARIOS / "shared/destroy.yml")]
        done = store.run(destroy, capture_output=True)
        assert done.returncode == 0, done.stdout + done.stderr
        assert contents(store) == before


def test_only_the_folders_of_dead_sessions_are_removed(tmp_path, monkeypatch):
    monkeypatch.setattr(sessions, "SESSIONS", tmp_path)
    for name in ("dead/b2ct-session", "mine/notes"):
        file = tmp_path / name
        file.parent.mkdir()
        file.touch()
        os.utime(file.parent, (0, 0))
    sessions.remove_dead()
    assert [folder.name for folder in tmp_path.iterdir()] == ["mine"]

"""The real CVMFS client behind the real squid: ``make real-cvmfs-test``, see README.md."""

from __future__ import annotations

import json
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from b2ct.declarations.roles import role_variables
from b2ct.derived.stratum_ones import SERVERS_BY_DOMAIN, SERVERS_BY_REPOSITORY, server_urls
from b2ct.inventory.roles.cache import site_variables, stratum_ones
from b2ct.load import load_site
from b2ct.model import Site
from b2ct.opennebula.workers import software
from b2ct.render.role import role_file
from tests.containers.vendor import File
from tests.cvmfs import real
from tests.cvmfs.world import (
    CACHE_ADDRESS,
    EXAMPLE,
    CvmfsRig,
    SandboxHost,
    cache_log,
    dirac_settings,
    mount_script,
)

RUNS = int(os.environ.get("CVMFS_RUNS") or 20)
WORKERS = 10
MAX_COPIES = 1.05
WITH_AND_WITHOUT_DIRAC = pytest.mark.parametrize("dirac", [False, True], ids=["image", "dirac"])


@pytest.fixture(scope="module")
def rig(tmp_path_factory: pytest.TempPathFactory):
    """Return the isolated test network, with the current thread inside it."""
    with CvmfsRig(tmp_path_factory.mktemp("world")).entered() as entered:
        yield entered


def site_with_cvmfs(rig: CvmfsRig, **settings: object) -> Site:
    """Return the example site with these ``cvmfs`` settings added."""
    file = rig.folder / "site.yml"
    file.write_text(f"{(EXAMPLE / 'site.yml').read_text()}\ncvmfs: {json.dumps(settings)}\n")
    return load_site(file)


def worker_check_problems(rig: CvmfsRig, worker: SandboxHost) -> list[str]:
    """Return the problems that ``b2ct workers check`` finds on a worker."""
    workers = rig.site.workers["belle"]
    worker.run(mount_script(*workers.needed_repositories))
    return software.worker_problems(worker.run(software.worker_script(rig.site, workers)))


def test_worker_check_uses_same_cvmfs_settings_as_dirac_template() -> None:
    """b2ct's copy of the default.local that DIRAC's user data writes matches the real one."""
    assert dirac_settings() == software.DIRAC_SETTINGS


def test_stratum_one_table_matches_servers_of_the_real_client(rig: CvmfsRig) -> None:
    """For each domain and repository, b2ct lists the hosts that the real client resolves.

    pacific-neutrino.org is omitted, because the cache does not allow its server's port.
    """
    folder = real.path_from_env("CVMFS_CONFIG_TREE") / "etc/cvmfs"
    domains = {path.stem for path in folder.glob("domain.d/*.conf")}
    assert domains - set(SERVERS_BY_DOMAIN) == {"pacific-neutrino.org"}
    names = {*(f"any.{name}" for name in SERVERS_BY_DOMAIN), *SERVERS_BY_REPOSITORY}
    names |= {path.stem for path in folder.glob("config.d/*.conf")}
    with rig.cache(), rig.worker(dirac=False) as worker:
        worker.run(mount_script())
        for name, urls in server_urls(sorted(names), {}).items():
            output = worker.run(f"cvmfs2 -o parse {name} /cvmfs/{name} | grep ^CVMFS_SERVER_URL=")
            client_urls = output.split()[0].partition("=")[2].strip("'").replace("@fqrn@", name)
            hosts = [
                {url.split("/")[2] for url in url_list}
                for url_list in (client_urls.split(";"), urls)
            ]
            assert hosts[0] - {"NULL"} == hosts[1], name


def test_worker_check_passes_and_second_worker_gets_cache_hits(rig: CvmfsRig) -> None:
    """``rig.sent`` counts the origin's bytes by route, and all must go through the cache."""
    with rig.cache() as cache:
        for warm in (False, True):
            with rig.worker(dirac=True) as worker:
                assert worker_check_problems(rig, worker) == []
                logs = {"cache1": cache_log(cache, worker.address)}
                assert list(software.cache_problems(logs, warm=warm)) == []
        assert set(rig.sent) == {"cache"}


def test_worker_check_reports_stratum_one_that_the_cache_refuses(rig: CvmfsRig) -> None:
    """The refusal is reported regardless of which server the mount happened to use."""
    allowed = [server for server in stratum_ones(rig.site) if server != "grid-cvmfs-one.desy.de"]
    site = site_with_cvmfs(rig, stratum_ones=allowed)
    with rig.cache(site) as cache, rig.worker(dirac=True) as worker:
        assert f"http://{CACHE_ADDRESS}:3128 refuses grid-cvmfs-one.desy.de:8000" in str(
            worker_check_problems(rig, worker)
        )
        assert list(cache_log(cache)["refused"]) == ["grid-cvmfs-one.desy.de"]


def test_worker_check_detects_proxy_set_only_in_default_local(rig: CvmfsRig) -> None:
    """DIRAC overwrites default.local, so such a worker bypasses the cache."""
    with rig.cache(), rig.worker(dirac=True) as worker:
        worker.run("rm /etc/cvmfs/default.d/90-b2ct.conf /etc/cvmfs/domain.d/*.local")
        assert "belle.cern.ch goes past the cache: its proxy is DIRECT" in worker_check_problems(
            rig, worker
        )


@WITH_AND_WITHOUT_DIRAC
@pytest.mark.parametrize("backup", [True, False], ids=["backup proxies", "no backup proxies"])
def test_worker_loads_software_while_the_cache_is_down(
    rig: CvmfsRig, *, dirac: bool, backup: bool
) -> None:
    """No cache is started, so the client falls back to CERN's backup proxies or goes direct.

    Blocking port 3126 makes the backup proxies unreachable. ``rig.sent`` has the routes that were
    used.
    """
    names = ("belle.cern.ch", "belle.kek.jp")
    rig.sent.clear()
    with rig.worker(dirac=dirac) as worker:
        if not backup:
            worker.run("ip rule add ipproto tcp dport 3126 prohibit")
        output = worker.run(
            mount_script(*names) + "".join(f"/cvmfs/{name}/bin/hello\n" for name in names)
        )
        assert output.splitlines() == [f"hello from {name}" for name in names]
        # With DIRAC's settings, the upstream configuration sets no backup proxies.
        assert ("backup" in rig.sent) is (backup and not dirac)


def test_worker_goes_direct_when_cache_fails_after_the_mount(rig: CvmfsRig) -> None:
    """The cache stops when its block ends. ``rig.sent`` has the routes that were used."""
    with rig.worker(dirac=True) as worker:
        with rig.cache():
            worker.run(mount_script("belle.cern.ch"))
        assert worker.run("/cvmfs/belle.cern.ch/bin/hello") == "hello from belle.cern.ch\n"
        assert set(rig.sent) == {"cache", "direct"}


@WITH_AND_WITHOUT_DIRAC
def test_a_worker_waits_for_a_cache_that_stalls(rig: CvmfsRig, *, dirac: bool) -> None:
    """The 15 s stall exceeds the client's default of two attempts of five seconds each."""
    with rig.cache() as cache, rig.worker(dirac=dirac) as worker:
        worker.run(mount_script("belle.cern.ch"))
        cache.run("pkill -STOP squid; (sleep 15; pkill -CONT squid) >/dev/null 2>&1 &")
        assert worker.run("/cvmfs/belle.cern.ch/bin/hello") == "hello from belle.cern.ch\n"
        assert set(rig.sent) == {"cache"}


def test_a_node_mounts_while_the_cache_is_down(rig: CvmfsRig) -> None:
    """The node has only the default.local of the ``cvmfs_client`` role, no worker settings."""
    variables = role_variables("cvmfs_client", "defaults/main") | site_variables(rig.site)
    text = role_file("cvmfs_client", "etc/cvmfs/default.local", variables)
    with rig.worker(dirac=False) as worker:
        worker.run("rm /etc/cvmfs/default.d/90-b2ct.conf /etc/cvmfs/domain.d/*.local")
        worker.write({"/etc/cvmfs/default.local": File(text)})
        assert "hello" in worker.run(mount_script("belle.kek.jp") + "/cvmfs/belle.kek.jp/bin/hello")


def test_repository_of_another_domain_is_fetched_through_cache(rig: CvmfsRig) -> None:
    name = "software.eessi.io"
    site = site_with_cvmfs(rig, repositories=[name])
    with rig.cache(site) as cache, rig.worker(site, dirac=True) as worker:
        assert worker.run(f"{mount_script(name)}/cvmfs/{name}/bin/hello") == f"hello from {name}\n"
        assert (set(rig.sent), cache_log(cache)["refusals"]) == ({"cache"}, 0)


@WITH_AND_WITHOUT_DIRAC
@pytest.mark.parametrize("run_number", range(1, RUNS + 1))
def test_ten_workers_download_only_one_copy_from_the_origin(
    rig: CvmfsRig, run_number: int, *, dirac: bool
) -> None:
    """All workers start at the same time, with an empty cache, and read the same files.

    ``rig.sent`` counts the origin's bytes by route. The test is repeated, as the outcome depends on
    timing.
    """
    names = rig.site.workers["belle"].needed_repositories
    read_script = f"{mount_script(*names)}cat /cvmfs/{real.REPOSITORIES[0]}/data/* | cksum"
    with rig.cache() as cache, ExitStack() as stack, ThreadPoolExecutor(WORKERS) as pool:
        workers = [stack.enter_context(rig.worker(dirac=dirac)) for _ in range(WORKERS)]
        checksums = set(pool.map(lambda worker: worker.run(read_script).strip(), workers))
        copies = rig.sent.total() / sum(real.DATA_FILE_SIZES)
        print(
            f"\nrun {run_number}, {'DIRAC' if dirac else 'image'}: {copies:.4f} copies, {rig.sent}"
        )
        assert checksums == {real.data_checksum()}
        assert 1 <= copies <= MAX_COPIES
        assert (set(rig.sent), cache_log(cache)["refusals"]) == ({"cache"}, 0)

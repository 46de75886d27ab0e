"""The logs of a site."""

from b2ct.deploy.state import open_log


def test_runs_of_one_process_in_one_second_get_logs_of_their_own(tmp_path):
    paths = []
    for _ in range(5):
        path, stream = open_log(tmp_path, "deploy")
        stream.close()
        paths.append(path)
    assert sorted(tmp_path.iterdir()) == paths

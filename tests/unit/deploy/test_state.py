"""Test the log files of a site."""

from b2ct.deploy.state import open_log


def test_logs_opened_within_one_second_get_distinct_ordered_names(tmp_path):
    paths = []
    for _ in range(5):
        path, stream = open_log(tmp_path, "deploy")
        stream.close()
        paths.append(path)
    assert sorted(tmp_path.iterdir()) == paths

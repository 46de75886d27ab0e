"""The part of tests/lab/test_cgroup_v2.py that runs inside the guest."""

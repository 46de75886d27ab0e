"""pytest's marker expressions for `make check` and `make slow-test`."""

QUICK = "not boot and not slow and not fuzz and not install and not lab"
SLOW = "slow and not boot and not install"

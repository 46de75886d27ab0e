"""Mitogen's linear strategy, without its CPU pinning.

With two CPUs, Mitogen pins Ansible to the second one. Parallel tests would share that CPU, and so
would all the containers that they start.
"""

from ansible_mitogen import affinity
from ansible_mitogen.plugins.strategy.mitogen_linear import StrategyModule

__all__ = ["StrategyModule"]

affinity.policy = affinity.Policy()

"""Mitogen's strategy, on all processors.

With two processors Mitogen binds Ansible to the second one. Tests that run side by side would
share that one, and so would all the containers that they start.
"""

from ansible_mitogen import affinity
from ansible_mitogen.plugins.strategy.mitogen_linear import StrategyModule

__all__ = ["StrategyModule"]

affinity.policy = affinity.Policy()

"""A test double of oned, OpenNebula's daemon: its XML-RPC interface with no cloud behind it.

Its rules come from OpenNebula's source and oned.conf (6.10 to 7.4), never from b2ct's code. Names
and order of arguments, their strict types, the texts and codes of errors, the shape of the XML and
the attributes that oned derives were compared call by call with running releases 6.10 and 7.4
(``tests.opennebula.compare``). Its VMs only pass through their states (see :mod:`.lifecycle`). It
authorizes calls by permissions and ACL rules.

Standard library only and relative imports only, so that the folder can be packed and installed
by itself: ``python -m tests.support.doubles.oned --help`` here, ``python3 -m oned`` elsewhere.
"""

from .faults import Fault
from .lifecycle import VmBehaviour
from .server import Oned

__all__ = ["Fault", "Oned", "VmBehaviour"]

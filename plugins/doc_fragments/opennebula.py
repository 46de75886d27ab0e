"""Documentation fragments: options of the ``opennebula_*`` modules."""

from __future__ import annotations


class ModuleDocFragment:
    """Options by topic."""

    CONNECTION = r"""
options:
  endpoint:
    description:
      - XML-RPC endpoint of oned. C(http) is accepted only on the local host, because every call
        carries the password; from other hosts it must be C(https).
    type: str
    default: http://127.0.0.1:2633/RPC2
  auth_file:
    description:
      - File on the managed node with C(user:password) on its first line. Other users must not be
        able to read it. The login is not an option of the module, so that no log and no process
        list shows it.
    type: path
    default: /var/lib/one/.one/one_auth
  ca_file:
    description:
      - File with the CA certificates for the endpoint; by default the system's trust store.
    type: path
  timeout:
    description: Timeout for a connection or a reply in seconds.
    type: int
    default: 60
"""

    DOCUMENTATION = (
        CONNECTION
        + r"""
  state:
    description: Whether the object must exist.
    type: str
    choices: [present, absent]
    default: present
author:
  - The b2ct maintainers
attributes:
  check_mode:
    support: full
    description: Reports the changes without making them.
  diff_mode:
    support: full
    description: Shows the changed attributes; secrets are hidden.
notes:
  - Only the options and attributes of the task are compared and changed. All others keep their
    values.
  - A call that changes something is never sent twice. When its connection breaks, the error message
    says whether the change may have been made. The next run compares again, and makes what is
    missing.
  - Tested with OpenNebula 6.10 and 7.4.
"""
    )

    TEMPLATE = r"""
options:
  name:
    description: Name of the object.
    type: str
    required: true
  template:
    description:
      - Further attributes, as a mapping or as text in OpenNebula's template syntax. Keys are
        converted to upper case, booleans to C(YES) and C(NO).
      - A nested mapping is merged into the vector attribute of that name. A list replaces all
        attributes of that name.
      - A value that oned has stored without the blanks and newlines at its ends counts as equal.
        Attributes that oned encrypts are compared in clear, which needs a user in the group
        C(oneadmin).
    type: raw
  secret_attributes:
    description:
      - Keys of O(template), also those inside a vector, whose old and new values are hidden in the
        output. Keys that are named like a password or token, and those that oned encrypts, are
        always hidden in the diff.
    type: list
    elements: str
    default: []
"""

    ENTRIES = r"""
options:
  entries:
    description:
      - Several objects in one call, which is much faster than a loop. Each entry is a mapping with
        this module's options for a single object, and optionally its own C(state). Only O(state),
        the connection options and C(owners) can be set beside this list.
      - An invalid or refused entry does not stop the others. The task fails after the last entry,
        and names each failed one. It stops early if oned no longer answers.
      - The list is not shown in the output, because it may contain secrets.
    type: list
    elements: dict
    version_added: "0.5.0"
"""

    OWNED = r"""
options:
  owner:
    description:
      - Owner of the object. Not changed when omitted; a new object belongs to the user who logs in.
      - An object of the same name that belongs to an ordinary user is left alone, unless this
        option names that user, or b2ct has made the object.
    type: str
  group:
    description: Group of the object. Not changed when omitted.
    type: str
  mode:
    description:
      - Permissions of owner, group and others, as three octal digits in quotes, each the sum of 4
        (use), 2 (manage) and 1 (admin). Not changed when omitted.
    type: str
"""

    OWNERS = r"""
options:
  owners:
    description:
      - Who owns the objects that other options name, such as C(ada) in C(networks.lan); the keys
        are C(networks), C(images), C(templates), C(security_groups) and C(backup_jobs).
      - Without an entry, a name means an object of an admin, or one that b2ct has made.
    type: dict
    default: {}
"""

    CLUSTERED = r"""
options:
  clusters:
    description: Names of all clusters of the object. Not changed when omitted.
    type: list
    elements: str
"""

    WAITING = r"""
options:
  wait:
    description: Whether to wait until oned has finished its work in the background.
    type: bool
    default: true
  wait_timeout:
    description: Maximum time to wait in seconds.
    type: int
    default: 120
"""

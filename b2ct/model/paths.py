"""Names and folders that are the same on every node that b2ct installs and deploys to."""

from __future__ import annotations

from typing import Final

from b2ct.shared.rules import ha, san

#: The volume group of every installation.
VOLUME_GROUP: Final = san.SYSTEM_GROUP
#: b2ct's configuration folder on a node; the site's CA and the TLS certificates are below it.
CONFIGURATION: Final = "/etc/b2ct"
CA_FOLDER: Final = f"{CONFIGURATION}/ca"
TLS_FOLDER: Final = f"{CONFIGURATION}/tls"

MARIADB_DATA: Final = ha.MARIADB_DATA
DATABASE_DUMPS: Final = "/var/backups/b2ct/database"
ONEADMIN_HOME: Final = ha.ONEADMIN_HOME
DATASTORES: Final = f"{ONEADMIN_HOME}/datastores"
#: Where install media record unknown servers (record.sh of their scripts).
RECORDS: Final = "/b2ct/servers"
#: The folder with the lists of surviving files during a restore.
RESTORE_NOTES: Final = "/var/lib/b2ct/restore"
#: The progress file of the playbook database_restore, which also runs without b2ct.
DUMP_NOTE: Final = "/var/lib/b2ct-database-restore.stopped"

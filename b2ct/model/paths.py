"""Names and folders that are the same on every machine that b2ct installs and deploys to."""

from __future__ import annotations

from typing import Final

#: The volume group of every installation.
VOLUME_GROUP: Final = "b2ct"
#: What b2ct's roles keep on a machine; the site's authority and the certificates below it.
CONFIGURATION: Final = "/etc/b2ct"
CA_FOLDER: Final = f"{CONFIGURATION}/ca"
TLS_FOLDER: Final = f"{CONFIGURATION}/tls"

MARIADB_DATA: Final = "/var/lib/mysql"
DATABASE_DUMPS: Final = "/var/backups/b2ct/database"
ONEADMIN_HOME: Final = "/var/lib/one"
DATASTORES: Final = f"{ONEADMIN_HOME}/datastores"
#: Where install media record unknown servers (record.sh of their scripts).
RECORDS: Final = "/b2ct/servers"
#: During a restore, it lists the files that have survived.
RESTORE_NOTES: Final = "/var/lib/b2ct/restore"
#: How far the playbook database_restore has got, which also runs without b2ct.
DUMP_NOTE: Final = "/var/lib/b2ct-database-restore.stopped"

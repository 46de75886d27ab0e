---
# The containers' hard limit of open files is lower than what MariaDB's unit asks for.
test_commands:
  - mkdir -p /etc/systemd/system/mariadb.service.d
  - printf '[Service]\nLimitNOFILE=16384\n' >/etc/systemd/system/mariadb.service.d/test.conf
# A site takes it from its vault.
vault_opennebula_db_password: correct-horse-battery

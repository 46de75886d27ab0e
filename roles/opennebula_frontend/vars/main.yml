---
__opennebula_frontend_line: "{{ opennebula_frontend_version | b2ct.cloud.opennebula_line }}"

__opennebula_frontend_packages: "{{ __opennebula_frontend_line.frontend_packages }}"
__opennebula_frontend_core: "{{ __opennebula_frontend_line.core_units }}"
# opennebula-hem executes the hooks. It reads them and oneadmin's password when it starts, so it must not start before oned.
__opennebula_frontend_others: "{{ ['opennebula-hem'] + __opennebula_frontend_line.services | map(attribute='unit') | list }}"
__opennebula_frontend_all_units: "{{ (__opennebula_frontend_core + __opennebula_frontend_others) | join(' ') }}"
# This marker file distinguishes b2ct's masks from an admin's.
__opennebula_frontend_masked: /run/b2ct-opennebula-masked
__opennebula_frontend_unconfigured: /var/lib/b2ct/unconfigured-opennebula
__opennebula_frontend_pending_file: /run/b2ct-restart-oned

__opennebula_frontend_folders: >-
  {{ {'/var/lib/one': 'u+rwx,go-w', '/var/lib/one/.ssh': '0700', opennebula_frontend_datastore_folder: 'u+rwx'} }}
# oned creates this file at its first start.
__opennebula_frontend_started: /var/lib/one/.one/oneflow_auth
__opennebula_frontend_managed: "{{ __opennebula_frontend_core + __opennebula_frontend_others + ['opennebula-guacd', 'opennebula-ssh-agent'] }}"
# Services that were running before this run started any.
__opennebula_frontend_running: >-
  {{ __opennebula_frontend_managed | zip(__opennebula_frontend_states.stdout_lines)
     | selectattr(1, 'in', ['active', 'activating']) | map('first') | list }}

# All services listen on loopback, behind nginx.
__opennebula_frontend_listening: "{{ __opennebula_frontend_line.services }}"
__opennebula_frontend_web_interfaces: >-
  {{ [{'unit': 'opennebula-fireedge', 'file': 'fireedge/sunstone/sunstone-server.conf'}]
     + __opennebula_frontend_listening | selectattr('unit', 'eq', 'opennebula-sunstone') | list }}
__opennebula_frontend_own_settings: "{{ dict(__opennebula_frontend_line.listen_settings | product(['127.0.0.1'])) }}"
__opennebula_frontend_guard: http://127.0.0.1:263/RPC2
__opennebula_frontend_filter: http://127.0.0.1:262/RPC2
# For the driver behind oneimage restore; user_input.rb has it too.
__opennebula_frontend_restores: http://127.0.0.1:265/RPC2
# These pass on a guest's values with its owner's rights, so the guard never takes their calls for an admin's.
__opennebula_frontend_relaying: [opennebula-flow, opennebula-gate]
__opennebula_frontend_allow_list: >-
  {{ lookup('ansible.builtin.file', 'allow-list.txt')
     | b2ct.cloud.allow_list(__opennebula_frontend_line.name, opennebula_frontend_allow_list, opennebula_frontend_settings) }}
# Of the server_* auth drivers, which let an account act for other users, keep only the guard's and those that the site asks for.
__opennebula_frontend_drivers: >-
  {{ (opennebula_frontend_settings.AUTH_MAD.AUTHN | default('ssh,x509,ldap,saml')).split(',') | map('trim') | reject('match', 'server') | list
     + ['server_b2ct'] + opennebula_frontend_server_accounts.values() | sort }}
__opennebula_frontend_guard_settings:
  AUTH_MAD: {AUTHN: "{{ __opennebula_frontend_drivers | unique | join(',') }}"}
  # With a session cache, oned would accept a user's cached password as a serveradmin token without calling a driver (UserPool::authenticate_server).
  SESSION_EXPIRATION_TIME: 0
__opennebula_frontend_url: "{{ opennebula_frontend_url or opennebula_frontend_names[:1] | map('regex_replace', '^', 'https://') | join }}"
__opennebula_frontend_gate_settings:
  ONEGATE_ENDPOINT: "{{ __opennebula_frontend_url }}"
# OneGate acts with all rights of a VM's owner, so a VM of oneadmin could attach any file or network of its hypervisor. Refused are the
# actions that the onegate client in the guest does not offer, and reboot, which OneGate refuses by default.
__opennebula_frontend_gate_refused: [reboot, attachdisk, detachdisk, attachnic, detachnic, chown, chmod, rename, resize, saveas, deploy,
                                     undeploy, migrate, livemigrate, recover, snapshot_create, snapshot_revert, snapshot_delete]
__opennebula_frontend_table_file: "/var/lib/mysql/{{ opennebula_frontend_db_name }}/vm_pool.frm"
__opennebula_frontend_db_sqlite:
  BACKEND: sqlite
  TIMEOUT: 2500
__opennebula_frontend_db_mysql:
  BACKEND: mysql
  SERVER: "{{ opennebula_frontend_db_server }}"
  PORT: "{{ opennebula_frontend_db_port }}"
  USER: "{{ opennebula_frontend_db_user }}"
  PASSWD: "{{ opennebula_frontend_db_password }}"
  DB_NAME: "{{ opennebula_frontend_db_name }}"
  CONNECTIONS: 25
  COMPARE_BINARY: "no"
# Copied from the comments in the packages' files.
__opennebula_frontend_dummy:
  oned.conf:
    VM_MAD: {NAME: dummy, SUNSTONE_NAME: Testing, EXECUTABLE: one_vmm_dummy, TYPE: xml}
  monitord.conf:
    IM_MAD: {NAME: dummy, SUNSTONE_NAME: Dummy, EXECUTABLE: one_im_sh, ARGUMENTS: "-r 3 -t 15 -w 90 dummy", THREADS: 0}
# 6.10 does not monitor system datastores with the driver dummy, and its scheduler places nothing on a datastore of unknown
# size; 7.x does. All other values are those of the package's file.
__opennebula_frontend_dummy_of_line:
  "6.10":
    DATASTORE_MAD:
      ARGUMENTS: "-t 15 -d dummy,fs,lvm,ceph,dev,iscsi_libvirt,vcenter,restic,rsync -s dummy,shared,ssh,ceph,fs_lvm,fs_lvm_ssh,qcow2,vcenter"
# Regular expressions for the filter in pci.conf: "any" matches every filter, also a multi-line list; "own" only the one that this role wrote.
__opennebula_frontend_pci:
  any: '^:filter:.*(?:\n(?:[ \t]*(?:#.*)?\n)*[ \t]*- .*)*'
  own: "^:filter: .* # b2ct: passthrough$"
__opennebula_frontend_recovered_hosts: "{{ opennebula_frontend_fenced_hosts + opennebula_frontend_cluster_hosts + opennebula_frontend_lvm_hosts }}"
# A file that exists on every node that a front-end has used.
__opennebula_frontend_peer_file: /var/lib/one/.ssh/known_hosts
__opennebula_frontend_peers: "{{ opennebula_frontend_peers or query('b2ct.cloud.nodes', 'control', 'hypervisor') }}"

---
__qdevice_is_arbitrator: "{{ inventory_hostname == qdevice_arbitrator }}"
__qdevice_ca_file: /etc/corosync/qnetd/nssdb/qnetd-cacert.crt
__qdevice_member_script: "{{ lookup('ansible.builtin.file', 'member.sh') }}"
__qdevice_arbitrator_script: "{{ lookup('ansible.builtin.file', 'arbitrator.sh') }}"
__qdevice_drop_in: "etc/systemd/system/{{ 'corosync-qnetd.service.d/b2ct.conf' if __qdevice_is_arbitrator else 'pacemaker.service.d/b2ct-qdevice.conf' }}"
# Records which cluster a member's certificate is for, and which CA signed it.
__qdevice_record_file: /etc/corosync/qdevice/net/nssdb/b2ct-enrolled
__qdevice_record: "v1 {{ qdevice_cluster }} {{ __qdevice_ca.content | hash('sha256') }}"

---
- name: Install what docs/optional/track-usage-and-idle-vms.md asks of the admin
  hosts: control
  become: true
  gather_facts: false
  tasks:
    - name: Install a test double of APEL's sender
      ansible.builtin.copy:
        src: ssmsend
        dest: /usr/local/bin/ssmsend
        mode: "0755"

    # The user oneadmin does not exist yet, so everyone may read the key.
    - name: Create a certificate with its key
      ansible.builtin.shell:
        cmd: openssl req -x509 -noenc -subj /CN=sender -keyout - >/etc/ssl/sender.pem
        creates: /etc/ssl/sender.pem

---
- name: Create the folder of b2ct's settings
  b2ct.cloud.file:
    path: /etc/b2ct
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write what is sent to APEL
  b2ct.cloud.copy:
    content: "{{ usage_apel | to_nice_json }}\n"
    dest: /etc/b2ct/apel.json
    owner: root
    group: oneadmin
    mode: "0640"

- name: Install the program that writes APEL's records
  b2ct.cloud.node_program:
    name: apel
    dest: /usr/local/sbin/b2ct-apel

---
- name: Write the addresses from which images may be downloaded
  b2ct.cloud.template:
    src: etc/b2ct/downloads.json.j2
    dest: /etc/b2ct/downloads.json
    owner: root
    group: oneadmin
    mode: "0640"

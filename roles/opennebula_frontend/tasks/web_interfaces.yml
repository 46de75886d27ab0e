---
- name: Inspect the settings of the web interfaces
  b2ct.cloud.stat:
    path: /etc/one/{{ item.file }}
  loop: "{{ __opennebula_frontend_web_interfaces }}"
  loop_control:
    label: "{{ item.file }}"
  register: __opennebula_frontend_web_settings

# Only the package's value is replaced: a folder that an admin has chosen stays.
- name: Send uploads to the volume of the datastores
  b2ct.cloud.replace:
    path: /etc/one/{{ item.item.file }}
    regexp: ^(:?tmpdir:)[ \t]*(['"]?)/var/tmp\2[ \t]*$
    replace: \1 /run/b2ct-uploads/folder
  loop: "{{ __opennebula_frontend_web_settings.results | selectattr('stat.exists') }}"
  loop_control:
    label: "{{ item.item.file }}"
  notify: Restart {{ item.item.unit }}

- name: Find FireEdge's views of VMs and templates
  ansible.builtin.find:
    paths: /etc/one
    patterns: [vm-tab.yaml, vm-template-tab.yaml]
    recurse: true
  register: __opennebula_frontend_views

# For these buttons, FireEdge runs onevm and onemarketapp without the user's token. It rereads the views at each login.
- name: Switch off the buttons that would need oneadmin's credentials
  b2ct.cloud.replace:
    path: "{{ item }}"
    regexp: ^( +(?:save_as_template|create_app_dialog):) true\b
    replace: \1 false
  loop: "{{ __opennebula_frontend_views.files | map(attribute='path') | sort }}"

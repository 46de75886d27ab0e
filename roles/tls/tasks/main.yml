---
- name: Read the facts
  ansible.builtin.import_tasks: facts.yml

- name: Load the variables of this distribution
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Keep the site CA
  ansible.builtin.import_tasks: protect.yml

- name: Install openssl and b2ct-tls
  ansible.builtin.import_tasks: tools.yml

- name: Create the certificate authority
  ansible.builtin.import_tasks: authority.yml

# Before trust.yml runs the handlers, so that one reload of systemd serves these units and those of the role base.
- name: Write the units
  ansible.builtin.import_tasks: units.yml

- name: Trust the CA
  ansible.builtin.import_tasks: trust.yml

- name: Get certificates from the CA
  ansible.builtin.include_tasks: authority_certificates.yml
  when: tls_certificates | length > 0

- name: Set up the renewal of certificates
  ansible.builtin.import_tasks: renew.yml

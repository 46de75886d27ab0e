---
# The whole site, stage by stage: `b2ct deploy` takes the stages and what they do from here. Each also runs alone, and has its own tag.
# With module_defaults, many plays leave out the packages that Debian only recommends: Pacemaker's are 400 MB, and system images carry none.
# With force_handlers, a firewall or an access list that was written is loaded although a later task fails. The plays of databases,
# clusters and OpenNebula lack it, because they would restart a running service with half of a change.
- name: Check every node for problems; change nothing
  ansible.builtin.import_playbook: precheck.yml

- name: Set up names, time, accounts, ssh, firewall and certificates
  ansible.builtin.import_playbook: base.yml

- name: Set up bonds, VLANs, bridges and addresses
  ansible.builtin.import_playbook: network.yml

- name: Set up shared storage and hypervisor fencing
  ansible.builtin.import_playbook: storage.yml

- name: Set up the HA pair of control nodes, with DRBD volumes
  ansible.builtin.import_playbook: ha.yml

- name: Set up OpenNebula's database
  ansible.builtin.import_playbook: database.yml

- name: Set up OpenNebula, its hypervisors and its objects
  ansible.builtin.import_playbook: opennebula.yml

- name: Set up squid, wpad.dat and CVMFS
  ansible.builtin.import_playbook: cache.yml

- name: Set up the Slurm batch queue, whose workers are VMs
  ansible.builtin.import_playbook: batch.yml

- name: Set up rOCCI
  ansible.builtin.import_playbook: occi.yml

- name: Set up load balancing with virtual IPs (LVS)
  ansible.builtin.import_playbook: lvs.yml

- name: Set up exporters, Prometheus and the status page
  ansible.builtin.import_playbook: monitoring.yml

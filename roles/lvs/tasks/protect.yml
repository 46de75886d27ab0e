---
# The directors exchange connections with their marks, so a reinstalled one takes those of the other.
- name: Check which directors answer
  b2ct.cloud.peer:
  delegate_to: "{{ item }}"
  loop: "{{ lvs_directors }}"
  register: __lvs_reached

- name: Read the directors' marks
  b2ct.cloud.deployed:
  delegate_to: "{{ item }}"
  loop: "{{ __lvs_reached.results | selectattr('answers') | map(attribute='item') | list }}"
  register: __lvs_deployed
  failed_when: false  # a director without Python is not deployed

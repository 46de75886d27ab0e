---
- name: Remove wpad.dat from the web server
  b2ct.cloud.file:
    path: "{{ __wpad_snippet }}"
    state: absent
  notify: Reload nginx for wpad.dat

- name: Remove wpad.dat
  b2ct.cloud.file:
    path: "{{ wpad_folder }}/wpad.dat"
    state: absent

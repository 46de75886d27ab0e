---
__hardware_program: /usr/libexec/b2ct/b2ct-passthrough
__hardware_unit: /etc/systemd/system/b2ct-passthrough.service
__hardware_rules: /etc/udev/rules.d/90-b2ct-vfio.rules
__hardware_options: >-
  {{ hardware_needed_cards | map('regex_replace', '^', '--card=') | list
     + hardware_offered_devices | map('regex_replace', '^', '--offered=') | list + hardware_passthrough }}
__hardware_devices: "{{ __hardware_examined.stdout | default('{}') | from_json }}"
__hardware_due: >-
  {{ (['a restart is due: ' ~ __hardware_kernel.restart] if __hardware_kernel.restart else []) + __hardware_devices.missing | default([]) }}

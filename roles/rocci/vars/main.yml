---
__rocci_user: rocci
__rocci_home: /opt/b2ct/rocci
__rocci_unit_file: /etc/systemd/system/rocci.service
# If the workstation lacks the archive, the node keeps the root file system that it has.
__rocci_sha256: "{{ __rocci_in_use.stdout | default(rocci_sha256) }}"
__rocci_root: "{{ __rocci_home }}/{{ __rocci_sha256 }}"
__rocci_snippet: /etc/nginx/conf.d/b2ct-rocci.conf
__rocci_rules: /etc/b2ct/rocci.nft
__rocci_enabled: "{{ rocci_names | length > 0 if rocci_enabled is none else rocci_enabled }}"

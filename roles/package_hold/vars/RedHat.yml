---
__package_hold_list: /etc/dnf/plugins/b2ct-hold-{{ package_hold_name }}

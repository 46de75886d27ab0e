---
__package_hold_list: /etc/apt/preferences.d/b2ct-hold-{{ package_hold_name }}

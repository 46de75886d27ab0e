---
__hardware_loader_packages: [grubby]
__hardware_drop_in: ""

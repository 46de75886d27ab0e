---
hardware_kernel_arguments: []
hardware_passthrough: []
hardware_offered_devices: []
hardware_needed_cards: []

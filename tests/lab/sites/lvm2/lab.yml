---
memory: 1536
luns:
  lun0: {size: 8GiB}

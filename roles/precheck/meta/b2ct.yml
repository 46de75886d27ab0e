hosts: alone  # it looks at other hosts only to compare clocks and to report together

"""Install the example site's servers from a distribution's EL ISO: ``make el-test``."""

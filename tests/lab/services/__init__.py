"""The lab of tests/lab/test_ha_services.py."""

"""Switch a whole site off and on."""

"""The library that the b2ct command, the modules and the programs on the nodes share."""

"""Mock CernVM-FS packages for the tests, and tests with the real CVMFS client."""

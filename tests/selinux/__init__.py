"""The roles for Enterprise Linux, in guests that enforce its policy of SELinux."""

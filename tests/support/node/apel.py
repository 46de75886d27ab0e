"""The settings of the program that writes APEL's records."""

SETTINGS = {
    "site": "EXAMPLE", "server": "localhost", "since": "2025-01", "certificate": "/c", "key": "/k",
    "organisations": {"belle": "belle", "alice": "alice"},
}  # fmt: skip

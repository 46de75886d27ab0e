"""Run many shell commands in one ssh session.

Each line of input is a command as a JSON string. Each line of output is a JSON list: the exit code,
standard output and standard error.
"""

import json
import subprocess
import sys


def main() -> None:
    """Run commands until the input ends."""
    for line in sys.stdin:
        result = subprocess.run(  # noqa: S602 - b2ct sends shell commands
            json.loads(line),
            shell=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            check=False,
        )
        stdout = result.stdout.decode(errors="replace")
        stderr = result.stderr.decode(errors="replace")
        print(json.dumps([result.returncode, stdout, stderr]), flush=True)

"""Metric samples, and Prometheus's text format."""

import re
from collections.abc import Iterable
from typing import Dict, Tuple

from ...user_text import printable

#: Name without ``b2ct_``, labels, value.
Sample = Tuple[str, Dict[str, str], float]


def format_samples(samples: "Iterable[Sample]") -> str:
    """Return samples in Prometheus's text format."""
    by_name: dict[str, list[str]] = {}  # novermin
    for name, labels, value in samples:
        label_text = ",".join(
            f'{key}="{escape_label(label_value)}"' for key, label_value in labels.items()
        )
        braces = f"{{{label_text}}}" if label_text else ""
        by_name.setdefault(name, []).append(f"b2ct_{name}{braces} {value:.15g}")
    lines: list[str] = []  # novermin
    for name, sample_lines in by_name.items():
        kind = "counter" if name.endswith("_total") else "gauge"
        lines += [f"# TYPE b2ct_{name} {kind}", *sample_lines]
    return "\n".join(lines) + "\n"


def escape_label(value: str) -> str:
    """Escape a label's value."""
    return printable(value).replace("\\", "\\\\").replace('"', '\\"')


def parse_samples(content: str) -> "dict[str, list[tuple[dict[str, str], float]]]":
    """Parse Prometheus's text format into (labels, value) pairs by metric name."""
    samples: dict[str, list[tuple[dict[str, str], float]]] = {}  # novermin
    for line in content.splitlines():
        match = re.fullmatch(r"b2ct_(\w+)(?:\{(.*)\})? (\S+)", line)
        if match:
            labels = dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', match[2] or ""))
            samples.setdefault(match[1], []).append((labels, float(match[3])))
    return samples

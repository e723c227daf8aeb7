"""Reads tables from bench's JSON reports, and writes them as Markdown."""

import re
from typing import Any

Report = dict[str, Any]
Row = dict[str, Any]


def detail(report: Report, title: str) -> list[Row]:
    """The rows of the table whose title starts like this. Of two columns with one name, the first counts."""
    tables = [table for table in report["details"] if table["title"].startswith(title)]
    return [dict(zip(table["columns"][::-1], row[::-1])) for table in tables[:1] for row in table["rows"]]


def measurements(report: Report, scenario: str = "") -> list[Row]:
    """The measurements whose scenario starts like this, with their nested values at the top level."""
    rows = []
    for line in report["measurements"]:
        if "notRun" in line or not line["scenario"].startswith(scenario):
            continue
        row = line | line.get("latency", {})
        if "delivery" in line:
            row["faulty"] = sum(line["delivery"][kind] for kind in ("lost", "duplicated", "reordered"))
        if "residentBytes" in line:
            row["MiB"] = line["residentBytes"] / 2**20
        rows.append(row)
    return rows


def number(value: float) -> str:
    """About three significant digits."""
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def cell(value: str | float) -> str:
    if not isinstance(value, str) or re.fullmatch(r"\d+(\.\d+)?", value):
        return number(float(value))
    return re.sub(r"\bus\b", "µs", value).replace("|", "\\|")


def table(rows: list[Row], *columns: str) -> str:
    """A column is `key` or `key=heading`. Columns without any value are left out."""
    pairs = [(column.split("=")[0], column.split("=")[-1]) for column in columns]
    used = [(key, heading) for key, heading in pairs if any(row.get(key, "") != "" for row in rows)]
    lines = [[heading for _, heading in used]]
    lines += [[cell(row.get(key, "")) for key, _ in used] for row in rows]
    head, *body = (f"| {' | '.join(line)} |" for line in lines)
    return "\n".join([head, "|---" * len(used) + "|", *body]) if used else ""

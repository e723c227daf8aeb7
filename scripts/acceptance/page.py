"""The report as a page: a traceability matrix from each criterion to its checks, results and files."""

from collections import Counter
from html import escape

STYLE = """
:root { color-scheme: light dark; font: 15px/1.45 system-ui, sans-serif }
body { max-width: 70rem; margin: 2rem auto; padding: 0 1rem }
dl { display: grid; grid-template-columns: max-content 1fr; gap: .3rem 1.5rem }
dt { font-weight: 600 }
dd { margin: 0 }
section { overflow-x: auto }
table { width: 100%; min-width: 44rem; border-collapse: collapse; table-layout: fixed }
th, td { padding: .3rem .6rem; text-align: left; vertical-align: top; white-space: pre-line; overflow-wrap: anywhere }
thead th:first-child, thead th:last-child { width: 7.5rem }
tbody th { background: #8882; border-top: 1px solid #8886 }
.passed { color: light-dark(#14692e, #6fd68b) }
.failed { color: light-dark(#b3151b, #ff8d87) }
.not-checked { color: light-dark(#855700, #ecc157) }
"""


def badge(result: dict) -> str:
    return f'<span class="{result["verdict"].replace(" ", "-")}">{result["verdict"]}</span>'


def rows(criterion: dict) -> str:
    html = f'<tbody><tr><th>{badge(criterion)}<th colspan="3">{escape(criterion["criterion"])}'
    for check in criterion["checks"]:
        links = " ".join(f'<a href="{escape(file)}">{file.rsplit(".", 1)[1]}</a>' for file in check["evidence"])
        html += f'<tr><td>{badge(check)}<td title="{escape(check["command"])}">{escape(check["check"])}'
        html += f'<td>{escape(check["finding"])}<td>{links or "none"}'
    return html + "</tbody>\n"


def render(report: dict) -> str:
    facts = "".join(f"<dt>{name}<dd>{escape(value)}" for name, value in report["facts"].items())
    overview = sections = ""
    for stage in report["stages"]:
        name, counts = stage["stage"], Counter(criterion["verdict"] for criterion in stage["criteria"])
        tally = ", ".join(f"{count} {verdict}" for verdict, count in counts.most_common())
        overview += f'<dt><a href="#{name}">{name.title()}</a><dd>{badge(stage)} (criteria: {tally})'
        sections += f'<section id="{name}"><h2>{name.title()}</h2><table>'
        sections += "<thead><tr><th>Verdict<th>Criterion and checks<th>Result<th>Evidence</thead>"
        sections += "".join(map(rows, stage["criteria"])) + "</table></section>"
    return f"""<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>Vencejo acceptance: {report["verdict"]}</title><style>{STYLE}</style>
<h1>Vencejo acceptance: {badge(report)}</h1>
<dl>{overview}{facts}</dl>
{sections}
<p><a href="report.json">report.json</a> has the same results, and is the baseline for a later run.
"""

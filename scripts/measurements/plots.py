"""Bar charts as SVG files. They have their own background, so that they are legible on dark pages too."""

import math
import re
from html import escape
from typing import NamedTuple

WIDTH, ROW, TOP, RIGHT = 820, 24, 64, 110
COLOURS = {"met": "#2f6fbf", "not met": "#d97a1e", "not met, kernel-bound": "#8250df", "no goal": "#8c959f"}


class Bar(NamedTuple):
    label: str
    value: float
    verdict: str  # a key of COLOURS


def number(value: float) -> str:
    """About three significant digits."""
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def group_digits(label: str) -> str:
    return re.sub(r"\d{4,}", lambda match: number(int(match[0])), label)


def text(content: str, x: float, y: float, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{escape(content)}</text>'


def legend(bars: list[Bar]) -> list[str]:
    parts, x = [], 12
    for verdict, colour in COLOURS.items():
        if any(bar.verdict == verdict for bar in bars):
            label = f"goal {verdict}" if "met" in verdict else verdict
            parts += [f'<rect x="{x}" y="35" width="11" height="11" fill="{colour}"/>', text(label, x + 16, 45)]
            x += 40 + 7 * len(label)
    return parts


def advantage(ratio: float) -> str:
    return f"{number(ratio)}× better" if ratio >= 1 else f"{number(1 / ratio)}× worse"


def chart(title: str, bars: list[Bar], are_ratios: bool = False) -> str:
    """Values are milliseconds, or ratios, which are drawn on a logarithmic scale to either side of 1."""
    lengths = [math.log(bar.value) if are_ratios else bar.value for bar in bars]
    left, height = 30 + 7 * max(len(bar.label) for bar in bars), TOP + ROW * len(bars) + 10
    low, high = min(0, *lengths), max(0, *lengths)
    scale = (WIDTH - left - RIGHT) / (high - low or 1)
    axis = left - low * scale
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" viewBox="0 0 {WIDTH} {height}" role="img" '
        'font-family="sans-serif" font-size="13" fill="#1f2328">',
        f'<title>{escape(title)}</title><rect width="100%" height="100%" rx="6" fill="#fff"/>',
        text(title, 12, 24, 'font-weight="bold"'),
        *legend(bars),
    ]
    for index, (bar, length) in enumerate(zip(bars, lengths)):
        y, colour = TOP + index * ROW, COLOURS[bar.verdict]
        start, end = sorted([axis, axis + length * scale])
        parts += [
            text(group_digits(bar.label), left - 10, y + 13, 'text-anchor="end"'),
            f'<rect x="{start:.1f}" y="{y}" width="{end - start:.1f}" height="17" fill="{colour}"/>',
            text(advantage(bar.value) if are_ratios else f"{number(bar.value)} ms", end + 6, y + 13),
        ]
    parts.append(f'<path d="M{axis:.1f} {TOP - 4}V{height - 12}" stroke="#59636e"/></svg>\n')
    return "\n".join(parts)

"""Bar charts as SVG files. They have their own background, so that they are legible on dark pages too."""

import math
from html import escape
from typing import NamedTuple

WIDTH, ROW, TOP, RIGHT = 760, 24, 40, 70


class Bar(NamedTuple):
    label: str
    value: float
    is_missed: bool = False


def number(value: float) -> str:
    """About three significant digits."""
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def text(content: str, x: float, y: float, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{escape(content)}</text>'


def chart(title: str, bars: list[Bar], are_ratios: bool = False) -> str:
    """Ratios are drawn on a logarithmic scale, to either side of 1."""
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
    ]
    for index, (bar, length) in enumerate(zip(bars, lengths)):
        y, colour = TOP + index * ROW, "#d97a1e" if bar.is_missed else "#2f6fbf"
        start, end = sorted([axis, axis + length * scale])
        parts += [
            text(bar.label, left - 10, y + 13, 'text-anchor="end"'),
            f'<rect x="{start:.1f}" y="{y}" width="{end - start:.1f}" height="17" fill="{colour}"/>',
            text(number(bar.value), end + 6, y + 13),
        ]
    parts.append(f'<path d="M{axis:.1f} {TOP - 4}V{height - 12}" stroke="#59636e"/></svg>\n')
    return "\n".join(parts)

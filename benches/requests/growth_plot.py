"""Draws how CPU time per operation grows: reads lines of `benches/requests/growth.sh`, writes an SVG for light and dark pages.

Usage: growth_plot.py TITLE FIRST,SECOND < numbers.txt > plot.svg
"""

import math
import sys
from xml.sax.saxutils import escape

WIDTH, HEIGHT = 640, 260
LEFT, RIGHT, TOP, BOTTOM = 56, 150, 34, 44
STYLE = """
text { font: 12px system-ui, sans-serif; fill: #333 }
.title { font-weight: 600 }
.grid { stroke: #ddd }
.line { fill: none; stroke-width: 2 }
.a { stroke: #1f6feb } .b { stroke: #d4691c; stroke-dasharray: 6 4 }
circle.a { fill: #1f6feb } circle.b { fill: #d4691c; stroke-dasharray: none }
@media (prefers-color-scheme: dark) {
  text { fill: #ccc } .grid { stroke: #444 }
  .a { stroke: #58a6ff } .b { stroke: #f0883e } circle.a { fill: #58a6ff } circle.b { fill: #f0883e }
}
"""


def round_up(value: float) -> float:
    """The next of 1, 2, 5, 10, 20, 50 and so on."""
    power = 10 ** math.floor(math.log10(value))
    return next(step * power for step in (1, 2, 5, 10) if step * power >= value)


def short(count: float) -> str:
    """A number as an axis has it: 1k, 10M."""
    for size, letter in ((1e6, "M"), (1e3, "k")):
        if count >= size:
            return f"{count / size:g}{letter}"
    return f"{count:g}"


def plot(title: str, kinds: list[str], rows: list[list[float]]) -> str:
    """The SVG of CPU time per operation, with counts on a logarithmic axis."""
    counts = [row[0] for row in rows]
    lines = [[row[1] for row in rows], [row[4] for row in rows]]
    top = round_up(max(map(max, lines)))
    low, high = math.log(counts[0]), math.log(counts[-1])
    across = lambda count: LEFT + (math.log(count) - low) / (high - low) * (WIDTH - LEFT - RIGHT)
    up = lambda value: HEIGHT - BOTTOM - value / top * (HEIGHT - TOP - BOTTOM)
    out = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" role="img">',
        f"<title>{escape(title)}</title><style>{STYLE}</style>",
        f'<text class="title" x="{LEFT}" y="18">server CPU time per operation, µs</text>',
    ]
    for part in range(5):
        value = top * part / 4
        out.append(f'<path class="grid" d="M{LEFT} {up(value):.1f}H{WIDTH - RIGHT}"/>')
        out.append(f'<text x="{LEFT - 8}" y="{up(value) + 4:.1f}" text-anchor="end">{value:g}</text>')
    for count in counts:
        out.append(f'<text x="{across(count):.1f}" y="{HEIGHT - 24}" text-anchor="middle">{short(count)}</text>')
    out.append(f'<text x="{(LEFT + WIDTH - RIGHT) / 2}" y="{HEIGHT - 6}" text-anchor="middle">{escape(title)}</text>')
    # Names stand at the ends of their lines, apart from each other.
    ends = [up(values[-1]) + 4 for values in lines]
    if abs(ends[0] - ends[1]) < 15:
        middle, order = sum(ends) / 2, 1 if ends[0] <= ends[1] else -1
        ends = [middle - 8 * order, middle + 8 * order]
    for name, kind, values, end in zip(kinds, "ab", lines, ends, strict=True):
        points = [(across(count), up(value)) for count, value in zip(counts, values, strict=True)]
        out.append(f'<path class="line {kind}" d="M{"L".join(f"{x:.1f} {y:.1f}" for x, y in points)}"/>')
        out += [f'<circle class="{kind}" cx="{x:.1f}" cy="{y:.1f}" r="3"/>' for x, y in points]
        out.append(f'<text x="{WIDTH - RIGHT + 10}" y="{end:.1f}">{escape(name)}</text>')
    return "\n".join([*out, "</svg>", ""])


if __name__ == "__main__":
    numbers = [[float(number) for number in line.split()] for line in sys.stdin if line.strip()]
    sys.stdout.write(plot(sys.argv[1], sys.argv[2].split(","), numbers))

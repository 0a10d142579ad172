"""Draws how the CPU time per operation grows, as an SVG for light and dark pages."""

import math

LEFT, RIGHT, TOP, BOTTOM = 56, 490, 34, 216
STYLE = """text { font: 12px system-ui, sans-serif; fill: currentColor } path { fill: none; stroke: currentColor }
svg { color: #333 } .grid { color: #ddd } .a { color: #1f6feb } .b { color: #d4691c; stroke-dasharray: 6 4 }
@media (prefers-color-scheme: dark) { svg { color: #ccc } .grid { color: #444 } .a { color: #58a6ff } }"""


def text(x: float, y: float, anchor: str, words: str) -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}">{words}</text>'


def plot(title: str, counts: list[int], lines: dict[str, list[float]]) -> str:
    """Two lines over a logarithmic axis."""
    highest = max(max(values) for values in lines.values())
    top = min(top for step in (1, 2, 5, 10) if (top := step * 10 ** math.floor(math.log10(highest))) >= highest)
    xs = [LEFT + math.log(count / counts[0], counts[-1] / counts[0]) * (RIGHT - LEFT) for count in counts]
    out = [
        f"<title>{title}</title><style>{STYLE}</style>",
        text(LEFT, 18, "start", "server CPU time per operation, µs"),
    ]
    for part in range(5):
        y = BOTTOM - part / 4 * (BOTTOM - TOP)
        out += [f'<path class="grid" d="M{LEFT} {y}H{RIGHT}"/>', text(LEFT - 8, y + 4, "end", f"{top * part / 4:g}")]
    out += [text(x, BOTTOM + 20, "middle", f"{count:,}") for x, count in zip(xs, counts, strict=True)]
    out.append(text((LEFT + RIGHT) / 2, BOTTOM + 38, "middle", title))
    # The names stand beside the plot, in the order of the lines' ends.
    for style, y, name in zip("ab", (TOP + 20, TOP + 4), sorted(lines, key=lambda name: lines[name][-1]), strict=False):
        points = [(x, BOTTOM - value / top * (BOTTOM - TOP)) for x, value in zip(xs, lines[name], strict=True)]
        out.append(
            f'<g class="{style}"><path stroke-width="2" d="M{"L".join(f"{x:.1f} {y:.1f}" for x, y in points)}"/>'
        )
        out += [f'<circle fill="currentColor" cx="{x:.1f}" cy="{y:.1f}" r="3"/>' for x, y in points]
        out.append(text(RIGHT + 10, y, "start", name) + "</g>")
    return "\n".join(['<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 640 260" role="img">', *out, "</svg>\n"])

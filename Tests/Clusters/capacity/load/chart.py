"""Line charts as SVG, for light and dark pages."""
import math

WIDTH, LEFT, RIGHT, TOP, BOTTOM = 420, 60, 370, 50, 250
COLOURS = ["#d9822b", "#2f81f7"]


def draw(titles, x_title, lines):
    """One panel for each title. `lines` has points by name, and a point is its x followed by its y in each panel."""
    panels = [f'<g transform="translate({WIDTH * number})">\n' + "\n".join(panel(title, x_title, {
        name: [(x, ys[number]) for x, *ys in points] for name, points in lines.items() if points})) + "</g>"
        for number, title in enumerate(titles)]
    return (f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH * len(titles)} 300" fill="#888" '
            f'font-family="sans-serif" font-size="12" text-anchor="middle">\n{"".join(panels)}</svg>\n')


def panel(title, x_title, lines):
    """Both axes are logarithmic, so a line's slope is the power by which the cost grows."""
    xs, ys = zip(*(point for points in lines.values() for point in points))
    low, high = math.floor(math.log10(min(ys))), math.floor(math.log10(max(ys))) + 1

    def across(x):
        return round(LEFT + 20 + (RIGHT - LEFT - 20) * math.log(x / min(xs)) / (math.log(max(xs) / min(xs)) or 1))

    def down(y):
        return round(BOTTOM - (BOTTOM - TOP) * (math.log10(y) - low) / (high - low))

    yield f'<text x="{WIDTH // 2}" y="20" font-size="14">{title}</text>'
    yield f'<text x="{WIDTH // 2}" y="{BOTTOM + 40}">{x_title}</text>'
    for y in (10 ** power for power in range(low, high + 1)):
        yield f'<path d="M{LEFT} {down(y)}H{RIGHT}" stroke="#888" opacity="0.3"/>'
        yield f'<text x="{LEFT - 6}" y="{down(y) + 4}" text-anchor="end">{y:,}</text>'
    for x in sorted(set(xs)):
        yield f'<text x="{across(x)}" y="{BOTTOM + 20}">{x}</text>'
    for (name, points), colour in zip(lines.items(), COLOURS):
        path = " ".join(f"{across(x)},{down(y)}" for x, y in points)
        yield f'<g fill="{colour}"><polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2"/>'
        for x, y in points:
            yield f'<circle cx="{across(x)}" cy="{down(y)}" r="3"/>'
            yield f'<text x="{across(x)}" y="{down(y) - 8}">{y:,.0f}</text>'
        yield f'<text x="{across(x) + 8}" y="{down(y) + 4}" text-anchor="start">{name}</text></g>'

// Lays out a treemap, in which the area of each tile is proportional to its weight. The algorithm
// is from "Squarified Treemaps" by Bruls, Huizing and van Wijk.

const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

// Returns the worst aspect ratio in a strip of tiles with these areas, along a side of this length.
function worstAspectRatio(areas, side) {
  const thickness = sum(areas) / side;
  return Math.max(...areas.map((area) => Math.max(area / thickness ** 2, thickness ** 2 / area)));
}

/**
 * Divides a rectangle into tiles that are close to squares. `weights` must be positive, and should
 * be in descending order. Returns {x, y, width, height} for each weight.
 */
export function layOutTreemap(weights, width, height) {
  const scale = width * height / sum(weights);
  const areas = weights.map((weight) => weight * scale);
  const tiles = [];
  let x = 0;
  let y = 0;
  while (areas.length > 0) {
    // Fill one strip along the shorter side of the free space, while that improves its tiles.
    const vertical = width - x >= height - y;
    const side = vertical ? height - y : width - x;
    const strip = [areas.shift()];
    while (areas.length > 0 &&
           worstAspectRatio([...strip, areas[0]], side) <= worstAspectRatio(strip, side)) {
      strip.push(areas.shift());
    }
    const thickness = sum(strip) / side;
    let offset = 0;
    for (const length of strip.map((area) => area / thickness)) {
      tiles.push(vertical ?
        {x, y: y + offset, width: thickness, height: length} :
        {x: x + offset, y, width: length, height: thickness});
      offset += length;
    }
    x += vertical ? thickness : 0;
    y += vertical ? 0 : thickness;
  }
  return tiles;
}

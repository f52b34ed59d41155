/**
 * Plots of latency by percentile, side by side in one SVG. They share a logarithmic latency axis.
 * On the other axis, p90, p99 and p99.9 are equally far apart.
 *
 * @module
 */
import { colours, type Panel } from "./line_plot.ts";

const cell = { width: 480, height: 290 };
const area = { left: 72, top: 50, width: 372, height: 210 };
const captionHeight = 28;
const labelledPercents = [50, 90, 99, 99.9];

/** Returns the SVG. Values are positive milliseconds, percents are below 100, and texts have no markup. */
export function percentilePlots(
  caption: string,
  percents: readonly number[],
  panels: readonly Panel[],
): string {
  const width = panels.length * cell.width;
  const height = captionHeight + cell.height;
  const values = panels.flatMap(({ series }) => series.flatMap(({ values }) => values));
  const lowest = Math.floor(Math.log10(Math.min(...values)));
  const highest = Math.max(lowest + 1, Math.ceil(Math.log10(Math.max(...values))));
  const decades = Array.from({ length: highest - lowest + 1 }, (_, at) => lowest + at);
  const nines = (percent: number): number => Math.log((100 - percents[0]) / (100 - percent));
  const xOf = (percent: number): number =>
    Math.round(area.width * nines(percent) / nines(percents[percents.length - 1]));
  const yOf = (valueMs: number): number =>
    Math.round(area.height * (highest - Math.log10(valueMs)) / (highest - lowest));
  const grid = [
    ...decades.map((decade) => Number(`1e${decade}`)).map((valueMs) =>
      `<path d="M0 ${yOf(valueMs)}h${area.width}" stroke="#d0d7de"/>` +
      `<text x="-6" y="${yOf(valueMs) + 4}" text-anchor="end">${valueMs} ms</text>`
    ),
    ...labelledPercents.map((percent) =>
      `<path d="M${xOf(percent)} 0v${area.height}" stroke="#d0d7de"/>` +
      `<text x="${xOf(percent)}" y="${area.height + 18}" text-anchor="middle">p${percent}</text>`
    ),
  ];
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="12">`,
    `<rect width="${width}" height="${height}" fill="white"/>`,
    `<text x="12" y="20" font-size="14">${caption}</text>`,
    ...panels.flatMap(({ title, series }, column) => [
      `<g transform="translate(${column * cell.width + area.left} ${captionHeight + area.top})">`,
      `<text y="-26" font-weight="bold">${title}</text>`,
      ...grid,
      ...series.map(({ name, values }, at) => {
        const points = values.map((y, place) => `${xOf(percents[place])},${yOf(y)}`).join(" ");
        const stroke = `fill="none" stroke="${colours[at]}" stroke-width="2"` +
          (at === 0 ? "" : ' stroke-dasharray="6 3"');
        return `<polyline points="${points}" ${stroke}/><path d="M${100 * at} -13h24" ${stroke}/>` +
          `<text x="${100 * at + 30}" y="-9" fill="${colours[at]}">${name}</text>`;
      }),
      "</g>",
    ]),
    "</svg>\n",
  ].join("\n");
}

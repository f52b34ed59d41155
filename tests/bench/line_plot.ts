/**
 * A grid of small line plots as one SVG.
 *
 * @module
 */
import { figure } from "./statistics.ts";

/** One plot. Each series has a value for each x. */
export interface Panel {
  readonly title: string;
  readonly series: readonly { readonly name: string; readonly values: readonly number[] }[];
}

/** The scale of the x axis. A logarithmic one labels each x, and a linear one its quarters. */
type Scale = "logarithmic" | "linear";

const columnCount = 3;
const cell = { width: 320, height: 210 };
const area = { left: 60, top: 46, width: 235, height: 130 };
const captionHeight = 28;
/** Colours of the series, in order. */
export const colours: readonly string[] = ["#0969da", "#bc4c00", "#57606a", "#1a7f37"];

/** Returns the SVG. Its texts must not contain markup. */
export function linePlots(
  caption: string,
  xs: readonly number[],
  panels: readonly Panel[],
  scale: Scale = "logarithmic",
): string {
  const width = columnCount * cell.width;
  const height = captionHeight + Math.ceil(panels.length / columnCount) * cell.height;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="12">`,
    `<rect width="${width}" height="${height}" fill="white"/>`,
    `<text x="12" y="20" font-size="14">${caption}</text>`,
    ...panels.flatMap((panel, at) => {
      const left = at % columnCount * cell.width + area.left;
      const top = captionHeight + Math.floor(at / columnCount) * cell.height + area.top;
      return [`<g transform="translate(${left} ${top})">`, ...elementsOf(panel, xs, scale), "</g>"];
    }),
    "</svg>\n",
  ].join("\n");
}

function elementsOf({ title, series }: Panel, xs: readonly number[], scale: Scale): string[] {
  const peak = Math.max(1, ...series.flatMap(({ values }) => values));
  const step = 10 ** Math.floor(Math.log10(peak));
  const top = Math.ceil(peak / step) * step;
  const last = xs[xs.length - 1];
  const shareOf = (x: number): number =>
    scale === "linear" ? x / last : Math.log(x / xs[0]) / Math.log(last / xs[0]);
  const xOf = (x: number): number => Math.round(area.width * shareOf(x));
  const labels = scale === "linear" ? [0, 1, 2, 3, 4].map((quarter) => last * quarter / 4) : xs;
  const yOf = (y: number): number => Math.round(area.height * (1 - y / top));
  return [
    `<text y="-26" font-weight="bold">${title}</text>`,
    ...[0, top / 2, top].map((y) =>
      `<path d="M0 ${yOf(y)}h${area.width}" stroke="#d0d7de"/>` +
      `<text x="-6" y="${yOf(y) + 4}" text-anchor="end">${figure(y)}</text>`
    ),
    ...labels.map((x) =>
      `<text x="${xOf(x)}" y="${area.height + 16}" text-anchor="middle">${x}</text>`
    ),
    ...series.map(({ name, values }, at) => {
      const points = values.map((y, place) => `${xOf(xs[place])},${yOf(y)}`).join(" ");
      return `<polyline points="${points}" fill="none" stroke="${colours[at]}" stroke-width="2"/>` +
        `<text x="${60 * at}" y="-10" fill="${colours[at]}">${name}</text>`;
    }),
  ];
}

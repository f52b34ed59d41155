/**
 * A grid of small bar charts as one SVG. Each has its own scale, from zero.
 *
 * @module
 */
import { colours } from "./line_plot.ts";
import { figure } from "./statistics.ts";

/** One chart, of up to three bars. */
export interface BarPanel {
  readonly title: string;
  readonly bars: readonly { readonly name: string; readonly value: number }[];
}

const columnCount = 2;
const cell = { width: 480, height: 96 };
const bar = { left: 52, widthMax: 340, pitch: 20 };
const captionHeight = 48;

/** Returns the SVG. Its texts must not contain markup. */
export function barPlots(caption: string, panels: readonly BarPanel[]): string {
  const width = columnCount * cell.width;
  const height = captionHeight + Math.ceil(panels.length / columnCount) * cell.height;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="12">`,
    `<rect width="${width}" height="${height}" fill="white"/>`,
    `<text x="12" y="20" font-size="14">${caption}</text>`,
    ...panels.flatMap((panel, at) => {
      const left = 12 + at % columnCount * cell.width;
      const top = captionHeight + Math.floor(at / columnCount) * cell.height;
      return [`<g transform="translate(${left} ${top})">`, ...elementsOf(panel), "</g>"];
    }),
    "</svg>\n",
  ].join("\n");
}

function elementsOf({ title, bars }: BarPanel): string[] {
  const peak = Math.max(1, ...bars.map(({ value }) => value));
  return [
    `<text font-weight="bold">${title}</text>`,
    ...bars.map(({ name, value }, at) => {
      const width = Math.round(bar.widthMax * value / peak);
      const y = bar.pitch * (at + 1);
      return `<text y="${y}">${name}</text>` +
        `<rect x="${bar.left}" y="${y - 12}" width="${width}" height="15" fill="${colours[at]}"/>` +
        `<text x="${bar.left + width + 6}" y="${y}">${figure(value)}</text>`;
    }),
  ];
}

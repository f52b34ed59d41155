/**
 * The files of the dashboard, as a browser gets them.
 *
 * They are imported as text: the process needs no permission to read them, and whatever packs the program packs
 * them too. Modules and style sheets are joined when the node starts: each request costs a browser more than the
 * bytes in it.
 *
 * Conventions:
 * - Add new modules to `sources.ts`. `core/` is testable without a browser, `parts/` has components,
 *   `places/` has pages, and `style/tokens.css` has all colours and sizes. Browsers from 2024 on
 *   are supported. `deno task check:dashboard` checks the types.
 * - Templates have the tag `htm`, because `deno fmt` changes significant spaces under `html`.
 * - All API calls use `core/ask.js`. Pages poll while the tab is visible, because a watch per tab
 *   would use up the browser's six connections.
 * - Every write is an `Action` or an `ActionForm` (`parts/action.js`), which alone can send one.
 * - Values render as text, never as markup. Edits are conditional on the version that the user saw.
 * - Unknown values show as "–", never 0. Colour indicates a problem, always together with a shape.
 * - The token stays in `sessionStorage`, because a cookie would reach every port of the host.
 * - Pages neither send forbidden requests nor repeat denied ones, since each denial is audited.
 *
 * @module
 */
import { hash } from "node:crypto";
import preact from "npm:htm@3.1.1/preact/standalone" with { type: "text" };
import plotStyle from "npm:uplot@1.6.32/dist/uPlot.min.css" with { type: "text" };
import plot from "npm:uplot@1.6.32/dist/uPlot.iife.min.js" with { type: "text" };
import home from "./index.html" with { type: "text" };
import { joinModules } from "./join_modules.ts";
import logo from "./logo.svg" with { type: "text" };
import * as modules from "./sources.ts";
import activityStyle from "./style/activity.css" with { type: "text" };
import dataStyle from "./style/data.css" with { type: "text" };
import frameStyle from "./style/frame.css" with { type: "text" };
import keysStyle from "./style/keys.css" with { type: "text" };
import maintenanceStyle from "./style/maintenance.css" with { type: "text" };
import nodesStyle from "./style/nodes.css" with { type: "text" };
import placesStyle from "./style/places.css" with { type: "text" };
import tokensStyle from "./style/tokens.css" with { type: "text" };
import workersStyle from "./style/workers.css" with { type: "text" };

/** A file as it is answered. */
export interface DashboardFile {
  readonly type: string;
  readonly text: string;
  readonly etag: string;
}

/** Removes indentation and comments that begin a line. Neither means anything in the templates. */
const minified = (text: string): string =>
  text.replaceAll(/^ +/gm, "").replaceAll(/^(?:\/\*[^]*?\*\/|\/\/ .*)\n/gm, "");

/** Texts by their path below `/dashboard/`. */
const texts: Readonly<Record<string, string>> = {
  "app.js": minified(joinModules(modules, "app.js")),
  "core/view.js": preact.replace(" as html,", " as htm,"),
  "index.html": home,
  "logo.svg": logo,
  "style/all.css": minified(
    [
      plotStyle,
      tokensStyle,
      frameStyle,
      placesStyle,
      nodesStyle,
      maintenanceStyle,
      keysStyle,
      dataStyle,
      workersStyle,
      activityStyle,
    ].join(
      "\n",
    ),
  ),
  "uplot.js": plot,
};

const types: Readonly<Record<string, string>> = {
  css: "text/css; charset=utf-8",
  html: "text/html; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  svg: "image/svg+xml",
};

/** All files by their path below `/dashboard/`; `index.html` is answered at `/`. */
export const dashboardFiles: ReadonlyMap<string, DashboardFile> = new Map(
  Object.entries(texts).map(([path, text]) => [path, {
    type: types[path.slice(path.lastIndexOf(".") + 1)],
    text,
    etag: `"${hash("sha256", text).slice(0, 20)}"`,
  }]),
);

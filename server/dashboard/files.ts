/**
 * The files of the dashboard, as a browser gets them.
 *
 * They are imported as text: the process needs no permission to read them, and whatever packs the program packs
 * them too. Modules and style sheets are joined when the node starts: each request costs a browser more than the
 * bytes in it.
 *
 * Conventions:
 * - Add new files to the list here. `core/` is testable without a browser, `parts/` has components,
 *   `places/` has pages, and `style/tokens.css` has all colours and sizes. Browsers from 2024 on
 *   are supported.
 * - `deno fmt` would break the templates, so it skips `app.js`, `parts/` and `places/`.
 * - All API calls use `core/ask.js`. Pages poll while the tab is visible, because a watch per tab
 *   would use up the browser's six connections.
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
import app from "./app.js" with { type: "text" };
import ask from "./core/ask.js" with { type: "text" };
import changes from "./core/changes.js" with { type: "text" };
import download from "./core/download.js" with { type: "text" };
import draft from "./core/draft.js" with { type: "text" };
import editing from "./core/editing.js" with { type: "text" };
import keyNames from "./core/key_names.js" with { type: "text" };
import live from "./core/live.js" with { type: "text" };
import past from "./core/past.js" with { type: "text" };
import place from "./core/place.js" with { type: "text" };
import resultColumns from "./core/result_columns.js" with { type: "text" };
import rights from "./core/rights.js" with { type: "text" };
import shortcuts from "./core/shortcuts.js" with { type: "text" };
import tuples from "./core/tuples.js" with { type: "text" };
import verdict from "./core/verdict.js" with { type: "text" };
import words from "./core/words.js" with { type: "text" };
import writes from "./core/writes.js" with { type: "text" };
import home from "./index.html" with { type: "text" };
import { joinModules } from "./join_modules.ts";
import logo from "./logo.svg" with { type: "text" };
import chart from "./parts/chart.js" with { type: "text" };
import command from "./parts/command.js" with { type: "text" };
import conflicts from "./parts/conflicts.js" with { type: "text" };
import dialog from "./parts/dialog.js" with { type: "text" };
import events from "./parts/events.js" with { type: "text" };
import field from "./parts/field.js" with { type: "text" };
import heading from "./parts/heading.js" with { type: "text" };
import help from "./parts/help.js" with { type: "text" };
import icons from "./parts/icons.js" with { type: "text" };
import keyForms from "./parts/key_forms.js" with { type: "text" };
import keySearch from "./parts/key_search.js" with { type: "text" };
import keyTree from "./parts/key_tree.js" with { type: "text" };
import newKey from "./parts/new_key.js" with { type: "text" };
import nodeTable from "./parts/node_table.js" with { type: "text" };
import palette from "./parts/palette.js" with { type: "text" };
import queryPlan from "./parts/query_plan.js" with { type: "text" };
import queryResults from "./parts/query_results.js" with { type: "text" };
import ring from "./parts/ring.js" with { type: "text" };
import table from "./parts/table.js" with { type: "text" };
import timeSlider from "./parts/time_slider.js" with { type: "text" };
import valueView from "./parts/value_view.js" with { type: "text" };
import versionList from "./parts/version_list.js" with { type: "text" };
import activity from "./places/activity.js" with { type: "text" };
import backups from "./places/backups.js" with { type: "text" };
import cluster from "./places/cluster.js" with { type: "text" };
import keys from "./places/keys.js" with { type: "text" };
import overview from "./places/overview.js" with { type: "text" };
import query from "./places/query.js" with { type: "text" };
import replication from "./places/replication.js" with { type: "text" };
import storage from "./places/storage.js" with { type: "text" };
import dataStyle from "./style/data.css" with { type: "text" };
import frameStyle from "./style/frame.css" with { type: "text" };
import keysStyle from "./style/keys.css" with { type: "text" };
import placesStyle from "./style/places.css" with { type: "text" };
import tokensStyle from "./style/tokens.css" with { type: "text" };

/** A file as it is answered. */
export interface DashboardFile {
  readonly type: string;
  readonly text: string;
  readonly etag: string;
}

/** Sources of the modules, by their path. */
const modules: Readonly<Record<string, string>> = {
  "app.js": app,
  "core/ask.js": ask,
  "core/changes.js": changes,
  "core/download.js": download,
  "core/draft.js": draft,
  "core/editing.js": editing,
  "core/key_names.js": keyNames,
  "core/live.js": live,
  "core/past.js": past,
  "core/place.js": place,
  "core/result_columns.js": resultColumns,
  "core/rights.js": rights,
  "core/shortcuts.js": shortcuts,
  "core/tuples.js": tuples,
  "core/verdict.js": verdict,
  "core/words.js": words,
  "core/writes.js": writes,
  "parts/chart.js": chart,
  "parts/command.js": command,
  "parts/conflicts.js": conflicts,
  "parts/dialog.js": dialog,
  "parts/events.js": events,
  "parts/field.js": field,
  "parts/heading.js": heading,
  "parts/help.js": help,
  "parts/icons.js": icons,
  "parts/key_forms.js": keyForms,
  "parts/key_search.js": keySearch,
  "parts/key_tree.js": keyTree,
  "parts/new_key.js": newKey,
  "parts/node_table.js": nodeTable,
  "parts/palette.js": palette,
  "parts/query_plan.js": queryPlan,
  "parts/query_results.js": queryResults,
  "parts/ring.js": ring,
  "parts/table.js": table,
  "parts/time_slider.js": timeSlider,
  "parts/value_view.js": valueView,
  "parts/version_list.js": versionList,
  "places/activity.js": activity,
  "places/backups.js": backups,
  "places/cluster.js": cluster,
  "places/keys.js": keys,
  "places/overview.js": overview,
  "places/query.js": query,
  "places/replication.js": replication,
  "places/storage.js": storage,
};

/** Removes indentation and comments that begin a line. Neither means anything in the templates. */
const minified = (text: string): string =>
  text.replaceAll(/^ +/gm, "").replaceAll(/^(?:\/\*[^]*?\*\/|\/\/ .*)\n/gm, "");

/** Texts by their path below `/dashboard/`. */
const texts: Readonly<Record<string, string>> = {
  "app.js": minified(joinModules(modules, "app.js")),
  "core/view.js": preact,
  "index.html": home,
  "logo.svg": logo,
  "style/all.css": minified(
    [plotStyle, tokensStyle, frameStyle, placesStyle, keysStyle, dataStyle].join("\n"),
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

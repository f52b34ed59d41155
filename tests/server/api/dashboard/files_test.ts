import { deepEqual, equal, ok } from "node:assert/strict";
import * as view from "../../../../server/api/dashboard/core/view.js";
import { dashboardFiles } from "../../../../server/api/dashboard/files.ts";
import * as sources from "../../../../server/api/dashboard/sources.ts";

const sizeBytesMax = 355_000;

Deno.test("dashboardFiles has every file that another one names", () => {
  for (const [path, { text, type }] of dashboardFiles) {
    ok(type, path);
    const folder = path === "index.html" ? "http://node/" : `http://node/dashboard/${path}`;
    const names = [
      ...text.matchAll(/\bfrom "(\.[^"]+)"/g),
      ...text.matchAll(/\b(?:href|src)="([^"#$:]+\.\w+)"/g),
      ...text.matchAll(/url\("([^"]+)"\)/g),
    ];
    for (const [, name] of names) {
      const target = new URL(name, folder).pathname.replace("/dashboard/", "");
      ok(dashboardFiles.has(target), `${path} names ${name}`);
    }
  }
});

Deno.test("dashboardFiles has no import or export that could not be joined", () => {
  const lines = dashboardFiles.get("app.js")?.text.match(/^(import|export)[ {*].*/gm);
  deepEqual(lines?.map((line) => line.split(" ").at(-1)), ['"./core/view.js";']);
});

Deno.test("dashboardFiles gives the browser each name of core/view.js", async () => {
  const text = dashboardFiles.get("core/view.js")?.text ?? "";
  const served = await import(`data:text/javascript,${encodeURIComponent(text)}`);
  const names = Object.keys(view);
  ok(names.includes("htm"));
  deepEqual(names.filter((name) => !(name in served)), []);
});

Deno.test("dashboardFiles asks no other host, has no script within the page, and is small", () => {
  for (const [path, { text }] of dashboardFiles) {
    const hosts = [...text.matchAll(/(?:from|import|src|href|url)\s*[(=]?\s*["']https?:/g)];
    equal(hosts.length, 0, path);
  }
  const page = dashboardFiles.get("index.html")?.text ?? "";
  equal(/<script>|<style|\son\w+=|\sstyle=/.test(page), false);
  const sizes = [...dashboardFiles.values()].map(({ text }) => text.length);
  const size = sizes.reduce((sum, length) => sum + length);
  ok(size < sizeBytesMax, `${size} bytes`);
});

Deno.test("the dashboard writes only through an action", () => {
  const filesWith = (pattern: RegExp) =>
    Object.entries(sources).filter(([, text]) => pattern.test(text)).map(([path]) => path);
  deepEqual(filesWith(/\bfetch\(/), ["core/ask.js"]);
  deepEqual(filesWith(/\b(ask|useAnswer)\([^;]*\bmethod\b/), ["core/ask.js", "core/send.js"]);
  deepEqual(filesWith(/\/send\.js";/), ["core/actions.js"]);
  deepEqual(filesWith(/\bperform\(/), ["core/actions.js", "parts/action.js"]);
});

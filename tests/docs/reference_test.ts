import { deepEqual, equal, ok } from "node:assert/strict";
import { metricCatalog } from "../../server/telemetry/metric_catalog.ts";
import { referenceFolder, referencePages } from "./reference.ts";
import { metricSections } from "./metric_sections.ts";

Deno.test("the generated reference pages are up to date", () => {
  const stale = Object.entries(referencePages()).filter(([name, text]) =>
    Deno.readTextFileSync(new URL(name, referenceFolder)).replaceAll("\r\n", "\n") !== text
  ).map(([name]) => name);
  deepEqual(stale, [], `Run \`deno task docs\` to update ${stale.join(", ")}`);
});

Deno.test("the metric reference lists each metric once, and mentions no others", () => {
  for (const path of Object.keys(metricCatalog)) {
    equal(metricSections.filter(({ paths }) => paths.test(path)).length, 1, path);
  }
  const text = referencePages()["metrics.md"];
  for (const [name] of text.matchAll(/`ankylo_\w+`/g)) ok(text.includes(`\n| ${name} |`), name);
});

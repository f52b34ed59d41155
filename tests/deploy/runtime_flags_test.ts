import { deepEqual, ok } from "node:assert/strict";
import { packagedUnit } from "../../deploy/release/debian.ts";
import { runtimeFlags } from "../../server/config/runtime_flags.ts";
import project from "../../deno.json" with { type: "json" };
import { readTree } from "../lint/tree.ts";

const root = new URL("../../", import.meta.url);
const read = (path: string) => Deno.readTextFileSync(new URL(path, root));
const fromSource = {
  "deno task start": project.tasks.start,
  "deno task ankylo": project.tasks.ankylo,
  "client/testing.ts": read("client/testing.ts"),
  "deploy/systemd/ankylo.service": read("deploy/systemd/ankylo.service"),
};
const fromBundle = {
  "deploy/ankylo": read("deploy/ankylo"),
  "deploy/npm/ankylo": read("deploy/npm/ankylo"),
  "the Debian package's unit": packagedUnit(),
};

Deno.test("every launcher passes the flags of runtimeFlags", () => {
  for (
    const [main, launchers] of Object.entries({ "main.ts": fromSource, "main.mjs": fromBundle })
  ) {
    for (const [name, text] of Object.entries(launchers)) {
      ok(text.replaceAll(/\\\n */g, "").includes(runtimeFlags(main).join(" ")), name);
    }
  }
});

Deno.test("no other source has its own copy of the runtime's flags", () => {
  const copies = [...readTree(root)]
    .filter(([path, text]) => !/^(tests|docs)\//.test(path) && text.includes("semi-space-size=8"))
    .map(([path]) => path)
    .filter((path) => !(path in fromSource));
  deepEqual(copies, ["deno.json", "server/config/runtime_flags.ts"]);
});

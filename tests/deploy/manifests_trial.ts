/**
 * The files for Kubernetes and systemd, as far as they can be checked without running them.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { parseAllDocuments } from "npm:yaml@2.9.1";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { root, tell, trial } from "./trials.ts";
import { lockedSeparately } from "../support/lockfile.ts";

trial("the objects for Kubernetes fit its schema", [], async ({ folder }) => {
  const validate = (text: string) => {
    const objects = parseAllDocuments(text, { merge: true }).map((document) => document.toJS());
    const lines = objects.map((object) =>
      `new (await import("npm:kubernetes-models@5.1.0/${object.apiVersion}/${object.kind}")).${object.kind}` +
      `(${JSON.stringify(object)}).validate();`
    );
    Deno.writeTextFileSync(`${folder}/check.mjs`, lines.join("\n"));
    return sh(`"${Deno.execPath()}" run '${lockedSeparately.join("' '")}' check.mjs`, {
      cwd: folder,
    });
  };
  const text = Deno.readTextFileSync(`${root}deploy/kubernetes/ankylo.yaml`);
  await validate(text);
  await rejects(validate(text.replace("replicas: 3", "replicas: three")), /replicas/);
});

trial("systemd has no complaint about the service", ["systemd-analyze"], async ({ folder }) => {
  const unit = Deno.readTextFileSync(`${root}deploy/systemd/ankylo.service`);
  const path = `${folder}/ankylo.service`;
  Deno.writeTextFileSync(path, unit);
  equal(await sh(`systemd-analyze verify ${path} 2>&1`), "");
  tell(await sh(`systemd-analyze security --offline=true ${path} | tail -1`));
});

trial("the service allows every system call with which a node starts", [
  "systemd-analyze",
  "strace",
], async ({ folder }) => {
  const unit = Deno.readTextFileSync(`${root}deploy/systemd/ankylo.service`);
  const allowed = new Set(/^SystemCallFilter=([^~].*)/m.exec(unit)?.[1].split(" "));
  // The loop comes to the groups within groups too.
  for (const name of allowed) {
    if (!name.startsWith("@")) continue;
    const text = await sh(`systemd-analyze syscall-filter ${name}`);
    for (const [, member] of text.matchAll(/^ +([@\w-]+)$/gm)) allowed.add(member);
  }
  // With -D the node stays the child, and gets the signal.
  await using node = new RunningProcess([
    ...["-D", "-f", "-o", `${folder}/calls`, Deno.execPath(), "run", "-A", `${root}server/main.ts`],
    ...["serve", "--data-dir", `${folder}/data`, "--listen", "127.0.0.1:0"],
  ], { program: "strace" });
  ok(await node.ready, node.lines.join("\n"));
  node.signal("SIGTERM");
  equal(await node.ended, 0);
  const used = new Set(Deno.readTextFileSync(`${folder}/calls`).match(/(?<=^\d+ +)\w+(?=\()/gm));
  ok(used.has("listen"));
  deepEqual([...used.difference(allowed)], []);
});

/**
 * Archives, backups, restores and standbys.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { pathToFileURL } from "node:url";
import { until } from "../../ankylo_node.ts";
import { columnOf, inTurn, times } from "../data.ts";
import { type Feature, feature } from "../feature.ts";
import type { Http } from "../http_calls.ts";

function archiveIn(folder: string): string {
  return pathToFileURL(`${folder}/archive`).href;
}

function flags({ folder }: { folder: string }): string[] {
  return ["--archive", archiveIn(folder), "--archive-every", "100ms"];
}

async function archived(http: Http): Promise<void> {
  await http.call("GET /v1/admin/archive?up_to_now");
}

export const backupFeatures: readonly Feature[] = [
  feature({
    name: "Archiving a hot key (versions)",
    size: 5_000,
    flags,
    prepare: (scene) => ({ verify: scene.counts(1, `&where=.=${scene.size - 1}`) }),
    async node(scene) {
      await scene.storeVersions();
      await archived(scene.http);
    },
  }),
  feature({
    name: "Backup, verification and drill (keys)",
    size: 6_000,
    shares: "nothing",
    flags,
    async prepare(scene) {
      await scene.store(scene.documents());
      await archived(scene.http);
      return { expected: [[], scene.size] };
    },
    async cli(ankylo) {
      await ankylo(`backup full`);
      return [
        JSON.parse(await ankylo(`backup verify -o json`)).problems,
        JSON.parse(await ankylo(`backup drill -o json`)).keyCount,
      ];
    },
  }),
  feature({
    name: "Verify, list and expire backups (backups)",
    size: 5,
    shares: "nothing",
    flags,
    async prepare(scene) {
      await inTurn(times(scene.size, (at) => at % 5 ? "incremental" : "full"), async (type) => {
        await scene.store(scene.documents(50));
        await scene.http.job(`POST /v1/admin/backups?type=${type}`);
      });
      return { expected: [] };
    },
    async http(http, { size }) {
      ok((await http.call("GET /v1/admin/backups")).backups.length >= size);
      await http.job("POST /v1/admin/backups?type=expire&keep=1s");
      return (await http.job("POST /v1/admin/backups?type=verify")).problems;
    },
  }),
  feature({
    name: "Find and restore a prefix (keys)",
    size: 2_000,
    flags,
    async prepare(scene) {
      const items = await scene.store(scene.documents());
      const to = await scene.now();
      await scene.store(items.map(([id]) => [id, "wrong"]));
      await archived(scene.http);
      return {
        input: { to },
        expected: scene.size,
        verify: scene.counts(scene.size, "&where=n>=0"),
      };
    },
    async cli(ankylo, { prefix, size, to }) {
      const found = await ankylo(`archive find --prefix ${prefix} --limit ${size}`);
      await ankylo(`restore --prefix ${prefix} --to ${to} --yes`);
      return columnOf(found, "key").length;
    },
  }),
  feature({
    name: "Restore and check a directory (keys)",
    size: 6_000,
    shares: "nothing",
    flags,
    async prepare(scene) {
      await scene.store(scene.documents());
      const to = await scene.now();
      await archived(scene.http);
      const verify = async () => {
        const restored = await scene.nodes.start("restored");
        equal(
          (await restored.call(`GET /v1/kv?prefix=${scene.prefix}&count_only`)).count,
          scene.size,
        );
      };
      return { input: { to, from: archiveIn(scene.nodes.folder) }, verify };
    },
    async cli(ankylo, { from, to }) {
      await ankylo(`restore --from ${from} --to ${to} --data-dir FOLDER/restored`);
      await ankylo(`check --data-dir FOLDER/restored`);
    },
  }),
  feature({
    name: "Standby's replay (keys)",
    size: 5_000,
    shares: "nothing",
    flags,
    async prepare(scene) {
      await scene.http.job("POST /v1/admin/backups?type=full");
      await scene.store(scene.documents());
      await archived(scene.http);
      return { expected: scene.size };
    },
    async node({ nodes, http }, { prefix }) {
      const { archives: [{ archivedTo }] } = await http.call("GET /v1/admin/archive");
      const standby = await nodes.start("standby", ["--follow", archiveIn(nodes.folder)]);
      await until(
        "the standby",
        async () => (await standby.call("GET /v1/admin/standby")).time >= archivedTo,
      );
      return (await standby.call(`GET /v1/kv?prefix=${prefix}&count_only&consistency=eventual`))
        .count;
    },
  }),
];

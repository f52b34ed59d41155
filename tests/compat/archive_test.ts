/**
 * Archives of earlier releases pass verification, and restore to each of their restore points.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { dirname } from "node:path";
import { gunzipSync } from "node:zlib";
import { withNode, withStub } from "../server/cli/harness.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { isSweep } from "../support/share.ts";
import type { KeptArchive } from "./write_archive.ts";

const archives = new URL("archives/", import.meta.url);

for (const { name } of Deno.readDirSync(archives)) {
  Deno.test(`restore reads the archive ${name}`, async () => {
    const { files, entries }: KeptArchive = JSON.parse(
      gunzipSync(Deno.readFileSync(new URL(name, archives))).toString(),
    );
    await withFolder(async (folder) => {
      for (const [path, text] of Object.entries(files)) {
        Deno.mkdirSync(dirname(`${folder}/${path}`), { recursive: true });
        Deno.writeFileSync(`${folder}/${path}`, Uint8Array.fromBase64(text));
      }
      const encryptionKeyFile = "keys" in files ? `${folder}/keys` : undefined;
      const run = async (...args: string[]) => {
        const keys = encryptionKeyFile === undefined
          ? []
          : ["--encryption-key-file", encryptionKeyFile];
        // The restore must not depend on a node at the default address.
        await withStub(() => new Response(null, { status: 404 }), async (cli) => {
          const { exitCode, stdout, stderr } = await cli([
            ...args,
            ...keys,
            "--from",
            `file://${folder}/archive`,
          ]);
          equal(exitCode, 0, stderr + stdout);
        });
      };
      await run("backup", "verify");
      // The last point needs both backups and the log.
      for (const point of isSweep ? Object.keys(entries) : ["log"]) {
        const dataDir = `${folder}/${point}`;
        await run("restore", "--to", point, "--data-dir", dataDir);
        await withNode(async (_, { url }) => {
          const call = async (path: string, init?: RequestInit) =>
            await (await fetch(url + path, init)).json();
          deepEqual((await call("/v1/kv")).entries, entries[point]);
          equal((await call("/v1/admin/retention")).rules[0].versions, 3);
          const headers = { "content-type": "application/json" };
          const duplicate = await call("/v1/kv/user/twin", {
            method: "PUT",
            headers,
            body: '{"email":"5@x"}',
          });
          equal(duplicate.code, "not_unique");
        }, { dataDir, encryptionKeyFile });
      }
    });
  });
}

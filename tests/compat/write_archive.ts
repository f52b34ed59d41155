/**
 * Writes an archive with a full backup, an incremental backup, log pieces and restore points, packed in one file:
 *
 * ```
 * deno run -A tests/compat/write_archive.ts NAME [encrypted]
 * ```
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { DenoDisk } from "../../storage/env/mod.ts";
import { withNode } from "../server/cli/harness.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { filesOf } from "./write_folder.ts";

/** An archive, and what a restore must give. */
export interface KeptArchive {
  /** By relative path, in base64. It includes the file `keys` of an encrypted archive. */
  readonly files: Readonly<Record<string, string>>;
  /** By restore point, the entries of `GET /v1/kv`. */
  readonly entries: Readonly<Record<string, readonly object[]>>;
}

async function writeArchive(folder: string, isEncrypted: boolean): Promise<KeptArchive> {
  const encryptionKeyFile = isEncrypted ? `${folder}/keys` : undefined;
  if (encryptionKeyFile) Deno.writeTextFileSync(encryptionKeyFile, `k1:${"1a".repeat(32)}\n`);
  const entries: Record<string, object[]> = {};
  await withNode(async (run, { url }) => {
    const command = async (...args: string[]) => {
      const { exitCode, stderr } = await run(args);
      equal(exitCode, 0, stderr);
    };
    const send = async (method: string, path: string, body?: object) => {
      const headers = { "content-type": "application/json" };
      const response = await fetch(url + path, { method, headers, body: JSON.stringify(body) });
      equal(response.ok, true, path);
      return await response.json();
    };
    await send("PUT", "/v1/admin/indexes?prefix=user/&fields=email", { unique: true });
    await send("PUT", "/v1/admin/retention?prefix=user/", { versions: 3 });
    while (
      !JSON.stringify(await send("GET", "/v1/admin/archive?up_to_now")).includes('"protected":true')
    );
    for (const [round, name] of ["full", "incremental", "log"].entries()) {
      for (let at = round; at < 6 + round; at++) {
        await send("PUT", `/v1/kv/user/${at}`, { email: `${at}@x`, round });
      }
      await send("DELETE", `/v1/kv/user/${round}`);
      await send("PUT", `/v1/kv/%00%FF${round}`, [round]);
      if (name !== "log") await command("backup", name);
      await command("restore-point", "create", name);
      entries[name] = (await send("GET", "/v1/kv")).entries;
    }
  }, { shards: 2, archive: `file://${folder}/archive`, encryptionKeyFile });
  const files = Object.entries(filesOf(new DenoDisk(), folder)).map((
    [path, text],
  ) => [path.slice(folder.length + 1), text]);
  return { files: Object.fromEntries(files), entries };
}

if (import.meta.main) {
  const [name, encrypted] = Deno.args;
  await withFolder(async (folder) => {
    const text = JSON.stringify(await writeArchive(folder, encrypted === "encrypted"));
    await Deno.writeFile(new URL(`archives/${name}.json.gz`, import.meta.url), gzipSync(text));
  });
}

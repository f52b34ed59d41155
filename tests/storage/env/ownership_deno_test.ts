import { deepEqual, equal, throws } from "node:assert/strict";
import { DenoDisk } from "../../../storage/env/mod.ts";
import { withFolder } from "../../support/temporary_folder.ts";

const disk = new DenoDisk();

/** Runs a test with a directory of another user, inside one of root. */
function withService(test: (service: string, outside: string) => void): () => Promise<void> {
  return () =>
    withFolder((folder) => {
      Deno.mkdirSync(`${folder}/service`);
      Deno.chownSync(`${folder}/service`, 1234, 2345);
      return Promise.resolve(test(`${folder}/service`, folder));
    });
}

function ownerOf(path: string): unknown[] {
  const { uid, gid } = Deno.statSync(path);
  return [uid, gid];
}

const asRoot = { ignore: !await withService(() => {})().then(() => true, () => false) };

Deno.test(
  "DenoDisk gives what root creates to the directory's owner",
  asRoot,
  withService((service, outside) => {
    const link = `${outside}/link`;
    Deno.symlinkSync(service, link);
    disk.createDirectory(`${link}/a/b/`);
    disk.open(`${link}/a/b/file`, "create").close();
    disk.lock(`${link}/LOCK`).release();
    throws(() => disk.createDirectory(`${link}/partial/${"x".repeat(300)}`));
    for (const name of ["a", "a/b", "a/b/file", "LOCK", "partial"]) {
      deepEqual(ownerOf(`${service}/${name}`), [1234, 2345], name);
    }
  }),
);

Deno.test(
  "DenoDisk never gives away the target of a link",
  asRoot,
  withService((service, outside) => {
    for (const name of ["soft", "hard"]) Deno.writeTextFileSync(`${outside}/${name}`, "");
    Deno.linkSync(`${outside}/hard`, `${service}/hard`);
    Deno.mkdirSync(`${outside}/folder`);
    for (const name of ["soft", "dangling", "folder"]) {
      Deno.symlinkSync(`${outside}/${name}`, `${service}/${name}`);
    }
    disk.createDirectory(`${service}/folder/`);
    for (const name of ["soft", "hard", "dangling", "folder/file"]) {
      disk.lock(`${service}/${name}`).release();
      disk.open(`${service}/${name}`, "create").close();
      equal(Deno.statSync(`${outside}/${name}`).uid, 0, name);
    }
    equal(Deno.statSync(`${outside}/folder`).uid, 0);
  }),
);

Deno.test(
  "DenoDisk keeps root's files in a sticky directory",
  asRoot,
  withService((service) => {
    Deno.chmodSync(service, 0o1777);
    disk.createDirectory(`${service}/scratch`);
    equal(Deno.statSync(`${service}/scratch`).uid, 0);
  }),
);

import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { readKeyFile, readKeyRing, warnOfKeyFile } from "../../../server/config/key_file.ts";
import { decryptWhole, encryptWhole } from "../../../storage/env/mod.ts";

const [one, two] = ["ab".repeat(32), "CD".repeat(32)];

function withFile(test: (write: (text: string) => string, folder: string) => void): void {
  const folder = Deno.makeTempDirSync();
  try {
    test((text) => {
      Deno.writeTextFileSync(`${folder}/keys`, text);
      return `${folder}/keys`;
    }, folder);
  } finally {
    Deno.removeSync(folder, { recursive: true });
  }
}

Deno.test("readKeyFile() returns the keys in order, and names a wrong line without showing it", () => {
  withFile((write, folder) => {
    const keys = readKeyFile(write(`# of 2027\r\n\n k2:${two}\r\n2026.1:${one}`));
    const lines = keys.map(({ id, bytes }) => `${id}:${bytes.toHex()}`);
    deepEqual(lines, [`k2:${two.toLowerCase()}`, `2026.1:${one}`]);
    const wrong = [
      one,
      `:${one}`,
      `none:${one}`,
      `k 2:${one}`,
      `k2:${one}0`,
      `${one}:k2`,
      `k1:${one}`,
    ];
    for (const line of [...wrong, `${one}:${one}`]) {
      throws(() => readKeyFile(write(`k1:${two}\n${line}\n`)), (error: Error) => {
        ok(error.message.includes("line 2") && !/abab|cdcd/i.test(error.message), error.message);
        return true;
      });
    }
    throws(() => readKeyFile(write("# none\n")), /contains no keys/);
    throws(() => readKeyFile(`${folder}/other`), /Cannot read the key file/);
    equal(readKeyFile(write("01".repeat(32)), { mayLackIds: true })[0].id, "cedcc2b1");
  });
});

Deno.test("readKeyRing() reads with a key that was added since, and encrypts as before", () => {
  withFile((write) => {
    const before = readKeyRing(write(`k1:${one}`));
    const now = readKeyRing(write(`k2:${two}\nk1:${one}`));
    ok(now !== undefined);
    const read = () =>
      decryptWhole(before, encryptWhole(now, "a", Uint8Array.of(7)), { name: "a", path: "a" });
    write("half a li");
    throws(read, { keyId: "k2" });
    write(`k2:${two}\nk1:${one}`);
    deepEqual([read().keyId, before?.firstId], ["k2", "k1"]);
  });
});

Deno.test("warnOfKeyFile() warns of a file that all may read, and of one in the data folder", () => {
  withFile((write, folder) => {
    const path = write("");
    const warnings = (mode: number, dataDirectory: string) => {
      const events: string[] = [];
      Deno.chmodSync(path, mode);
      warnOfKeyFile(path, {
        dataDirectory,
        logger: { log: (_, event) => void events.push(event) },
      });
      return events;
    };
    deepEqual(warnings(0o640, `${folder}/key`), []);
    deepEqual(warnings(0o644, `${folder}/`), ["key_file_readable", "key_file_in_data_folder"]);
  });
});

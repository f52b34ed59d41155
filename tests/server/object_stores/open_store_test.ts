import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { resolve } from "node:path";
import { openStore } from "../../../server/object_stores/open_store.ts";
import { ArchiveError } from "../../../server/node/mod.ts";

const secrets: Record<string, string> = {
  AWS_ACCESS_KEY_ID: "key-id",
  AWS_SECRET_ACCESS_KEY: "hidden",
};
const environment = (name: string): string | undefined => secrets[name];
const key = "ab".repeat(32);

function refuses(url: string, text: string): void {
  throws(() => openStore(url, { environment }), (error) => {
    ok(error instanceof ArchiveError);
    equal(error.code, "invalid_archive");
    ok(error.message.includes(text), `${url}: ${error.message}`);
    ok(!/hidden|abab/.test(error.message), error.message);
    return true;
  });
}

Deno.test("openStore() names the target without parameters, and splits off a past", () => {
  const cases = [
    ["file:///srv/backup", "file:///srv/backup", undefined],
    ["file:///srv/my%20backup/", "file:///srv/my backup", undefined],
    ["file:backup", `file://${resolve("/srv/work", "backup")}`, undefined],
    ["file:../b/20261223T071405-3f2a91c4", "file:///srv/b", "20261223T071405-3f2a91c4"],
    ["s3://shop/a/b?region=eu-west-1", "s3://shop/a/b", undefined],
    ["s3://shop", "s3://shop", undefined],
    ["s3://shop/20261223T071405-3f2a91c4/", "s3://shop", "20261223T071405-3f2a91c4"],
    // People name folders so.
    ["file:///mnt/shop-20261223", "file:///mnt/shop-20261223", undefined],
    ["s3://shop/prod-3f2a91c4", "s3://shop/prod-3f2a91c4", undefined],
  ];
  for (const [url = "", target, past] of cases) {
    const opened = openStore(url, { environment, directory: "/srv/work" });
    deepEqual([opened.target, opened.past], [target, past], url);
  }
});

Deno.test("openStore() says what is wrong with a URL, and shows no secret", () => {
  refuses("gs://srv/backup", "write file:///FOLDER");
  refuses("http://a/b", "write file:///FOLDER");
  refuses("file://srv/backup", "write file:///srv/backup");
  refuses("s3:///a", "s3://BUCKET");
  refuses("s3://me:hidden@shop/a", "AWS_SECRET_ACCESS_KEY");
  refuses("s3://shop/a?secret=hidden", "secret is not a parameter");
  refuses("s3://shop/a?endpoint=minio:9000", "https://");
  refuses("s3://me:hidden/more@shop/a", "s3://shop/a");
  refuses("s3://shop/a?endpoint=https://me:hidden@minio", "must not contain credentials");
  refuses("s3://shop/a?region=other.example/", "the region may contain");
  refuses("file:///50%", "%25");
  refuses("s3://shop/a b", "letters");
});

Deno.test("openStore() names the variable that is missing", () => {
  const only = (name: string) => name === "AWS_ACCESS_KEY_ID" ? "x" : undefined;
  throws(() => openStore("s3://shop", { environment: only }), /AWS_SECRET_ACCESS_KEY is not set/);
});

Deno.test("openStore() encrypts with the first key of the file, and reads with all", async () => {
  const directory = Deno.makeTempDirSync();
  const keyFile = `${directory}/keys`;
  const open = (text: string) => {
    Deno.writeTextFileSync(keyFile, text);
    return openStore("file:archive", { environment, keyFile, directory }).store;
  };
  try {
    const bytes = new Uint8Array(3);
    await open(`# of 2026\n\n${key}\n`).put("a", bytes);
    deepEqual(await open(`${"cd".repeat(32)}\n${key}`).get("a"), bytes);
    equal(Deno.readTextFileSync(`${directory}/archive/a`).slice(0, 8), "ankyseal");
    const encryptionKeyFile = `${directory}/all`;
    Deno.writeTextFileSync(encryptionKeyFile, `k2:${"ef".repeat(32)}\nk1:${key}\n`);
    const withAll = (keyFile?: string) =>
      openStore("file:archive", { environment, keyFile, encryptionKeyFile, directory }).store;
    deepEqual(await withAll().get("a"), bytes, "an old key may move into the one file");
    await withAll(keyFile).put("b", bytes);
    deepEqual(
      await open("cd".repeat(32)).get("b"),
      bytes,
      "the file for archives goes on encrypting",
    );
    await withAll("none").put("c", bytes);
    deepEqual(Deno.readFileSync(`${directory}/archive/c`), bytes);
    await rejects(withAll().get("c"), /not encrypted.*--archive-key-file none/);
  } finally {
    Deno.removeSync(directory, { recursive: true });
  }
});

Deno.test("openStore() ignores the parameters of the policy, and names an unknown one", () => {
  const access = { environment: () => undefined };
  equal(openStore("file:///backup?keep=90d&full=0+3+1,15+*+*", access).url, "file:///backup");
  throws(() => openStore("file:///backup?keep=90d&kep=1d", access), /kep is not a parameter/);
});

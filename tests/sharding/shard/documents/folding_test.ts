import { deepEqual, equal } from "node:assert/strict";
import { createHash } from "node:crypto";
import { caseFoldings } from "../../../../sharding/shard/documents/case_folding.ts";
import { bytesOfText, folded } from "../../../../sharding/shard/documents/fields.ts";

Deno.test("the folding table is that of Unicode 17.0.0, and never changes", () => {
  const pairs = Array.from(caseFoldings(), (pair) => pair.map((one) => one.codePointAt(0)).join());
  equal(
    createHash("sha256").update(pairs.join(" ")).digest("hex"),
    "fb8748698e80c3ac91c0693efd2a0780e423dafcc0436002da091a78f13f0f07",
  );
});

Deno.test("folded() applies the whole table to UTF-8, and changes nothing else", () => {
  for (const [from, to] of caseFoldings()) {
    equal(folded(bytesOfText(`${from}-${to}`)), bytesOfText(`${to}-${to}`));
  }
  const kept = [bytesOfText("ßİı😀"), "\xc3", "\xff\x80\xe2\x84", 1, 2n, true, null];
  deepEqual(kept.map(folded), kept);
  equal(folded("\xc3A"), "\xc3a");
});

Deno.test("folded() takes long text that grows, and characters between invalid bytes", () => {
  for (const count of [1, 768, 769, 5_000]) {
    equal(folded(bytesOfText("Ⱥ".repeat(count))), bytesOfText("ⱥ".repeat(count)));
  }
  const [upper, lower] = ["ÅZ\u{10400}", "åz\u{10428}"].map(bytesOfText);
  for (const invalid of ["\xc3", "\xe2\x84", "\xf0\x90\x90", "\x85", "\xff", "@[`{"]) {
    equal(folded(invalid + upper + invalid), invalid + lower + invalid);
  }
});

Deno.test("the client has the nodes' table of case foldings", () => {
  const [client, node] = ["client", "sharding/shard"].map((folder) =>
    Deno.readTextFileSync(
      new URL(`../../../../${folder}/documents/case_folding.ts`, import.meta.url),
    )
  );
  equal(client, node);
});

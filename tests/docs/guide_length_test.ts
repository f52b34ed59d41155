import { deepEqual, ok } from "node:assert/strict";

const folder = new URL("../../docs/", import.meta.url);
const guideWordsMax = 2_500;
const totalWordsMax = 30_000;
const advice = "Move thresholds and rare cases to docs/reference";

/** Counts words as `wc -w` does. */
function countWords(name: string): number {
  return Deno.readTextFileSync(new URL(name, folder)).match(/\S+/g)?.length ?? 0;
}

Deno.test("the guides stay within their word limits", () => {
  const guides = [...Deno.readDirSync(folder)]
    .filter(({ name }) => name.endsWith(".md"))
    .map(({ name }) => ({ name, wordCount: countWords(name) }));
  ok(guides.length > 10, `${guides.length} guides`);
  const tooLong = guides.filter(({ wordCount }) => wordCount > guideWordsMax);
  deepEqual(tooLong, [], `Over ${guideWordsMax} words: ${JSON.stringify(tooLong)}. ${advice}`);
  const total = guides.reduce((sum, { wordCount }) => sum + wordCount, 0);
  ok(total <= totalWordsMax, `The guides have ${total} words, over ${totalWordsMax}. ${advice}`);
});

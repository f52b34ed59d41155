import { deepEqual } from "node:assert/strict";
import { parseWarnings, WarningList } from "../../../../../server/api/dashboard/core/warnings.js";
import { Warnings } from "../../../../../server/formats/warnings.ts";

Deno.test("parseWarnings() reads what the server writes, and keeps invisible characters escaped", () => {
  const sent = new Warnings(), headers = new Headers();
  sent.add("unknown_field", "Grüße 😀, json_as_text: <b>");
  sent.add("copies_kept", "a\u202eb");
  sent.appendTo(headers);
  deepEqual(parseWarnings(headers.get("ankylo-warning")), [
    { code: "unknown_field", text: "Grüße 😀, json_as_text: <b>" },
    { code: "copies_kept", text: "a\\u202eb" },
  ]);
  deepEqual(parseWarnings("No code, here"), [{ code: "", text: "No code, here" }]);
});

Deno.test("WarningList shows a read's warning on its page, and a write's until it is dismissed", () => {
  const list = new WarningList();
  const texts = (address: string) => list.at(address).map(({ text }: { text: string }) => text);
  const receive = () => {
    list.add("a: read", "#/query");
    list.add("b: write", undefined);
  };
  receive();
  receive();
  deepEqual([texts("#/query"), texts("#/keys")], [["read", "write"], ["write"]]);
  for (const text of ["read", "write"]) list.dismiss(text);
  deepEqual(texts("#/query"), []);
  receive();
  deepEqual(texts("#/query"), ["write"]);
  list.forgetReads();
  receive();
  deepEqual(texts("#/query"), ["write", "read"]);
});

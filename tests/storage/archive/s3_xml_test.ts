import { deepEqual, equal } from "node:assert/strict";
import { childrenOf, fieldOf, parseS3Xml } from "../../../storage/archive/s3_xml.ts";

const parse = (text: string) => parseS3Xml(new TextEncoder().encode(text));

Deno.test("parseS3Xml() reads entities, CDATA, attributes and namespaces, and skips comments", () => {
  const root = parse(`
    <?xml version="1.0"?><s:R xmlns:s="urn:s"><!-- <Key>no</Key> -->
    <C a="1"><Owner><Key>no</Key></Owner><Key>a&#47;b&amp;</Key></C>
    <s:C><s:Key><![CDATA[007<]]></s:Key></s:C><C><Key>&#x1;&#27;\u0002😀</Key></C></s:R>`);
  deepEqual(
    childrenOf(root, "C").map((entry) => fieldOf(entry, "Key")),
    ["a/b&", "007<", "\ufffd\ufffd\ufffd😀"],
  );
});

Deno.test("parseS3Xml() rejects a truncated body and expands no declared entity", () => {
  for (
    const text of ["", "Bad gateway", "<R><C></C>", '<!DOCTYPE R [<!ENTITY a "b">]><R>&a;</R>']
  ) {
    equal(parse(text), undefined, text);
  }
});

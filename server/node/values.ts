/**
 * Entry point for the formats of stored values. It does not load the node.
 *
 * @module
 */
export {
  bytesOfText,
  documentForm,
  isInvalidJson,
  utf8Text,
  valueForm,
} from "../../sharding/shard/documents/fields.ts";
export {
  fieldText,
  measureKinds,
  parseGroupFields,
} from "../../sharding/shard/documents/language.ts";
export {
  checkedEnd,
  JsonScanner,
  memberValueStart,
  nextItemStart,
  plainEnd,
  textStart,
} from "../../sharding/shard/documents/json_grammar.ts";
export { selectedIndex, withPositions } from "../../sharding/shard/documents/positions.ts";
export {
  fieldsOfV8,
  jsonDepthMax,
  jsonOfV8,
  v8OfJson,
} from "../../sharding/shard/documents/v8_values.ts";
export { calculate } from "../../sharding/shard/model/decimal.ts";
export { contentTypeV8 } from "../../sharding/shard/model/kv_number.ts";
export * from "../../sharding/shard/patches/json_scan.ts";

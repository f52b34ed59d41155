/**
 * Builds the descriptors of protobuf messages from a table of field numbers, so that no generated code is needed.
 *
 * A `oneof` is declared as separate fields, which has the same encoding. Loading the library takes tens of milliseconds
 * and about 17 MB in each thread, so a node imports this module only on demand.
 *
 * @module
 */
import {
  create,
  createFileRegistry,
  type DescMessage,
  type FileRegistry,
  ScalarType,
} from "npm:@bufbuild/protobuf@2.17.0";
import { FileDescriptorProtoSchema } from "npm:@bufbuild/protobuf@2.17.0/wkt";
import { invariant } from "../../storage/env/mod.ts";

type Table = Readonly<Record<string, string>>;

// Values of `FieldDescriptorProto.Type` and `.Label`.
const typeMessage = 11;
const typeEnum = 14;
const labelOptional = 1;
const labelRepeated = 3;

/**
 * Returns the descriptors of some messages.
 *
 * @param messages The fields of each, as `name type [number]`. Without a number, a field follows the one before.
 * @param enumerations The values of each, numbered from 0.
 */
export function registryOf(messages: Table, enumerations: Table = {}): FileRegistry {
  const file = create(FileDescriptorProtoSchema, {
    name: "messages.proto",
    syntax: "proto3",
    enumType: Object.entries(enumerations).map(([name, values]) => ({
      name,
      value: values.split(" ").map((name, number) => ({ name, number })),
    })),
    messageType: Object.entries(messages).map(([name, fields]) => ({
      name,
      field: describeFields(fields, enumerations),
    })),
  });
  return createFileRegistry(file, () => undefined);
}

/** Returns the descriptor of a message that has been declared. */
export function schemaIn(registry: FileRegistry, name: string): DescMessage {
  const schema = registry.getMessage(name);
  invariant(schema !== undefined, "Every message has a descriptor");
  return schema;
}

/** Returns the name of a field in JSON. */
export function jsonNameOf(name: string): string {
  return name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
}

function describeFields(fields: string, enumerations: Table): {
  name: string;
  jsonName: string;
  number: number;
  label: number;
  type: number;
  typeName?: string;
}[] {
  let number = 0;
  return fields.split(", ").filter((field) => field !== "").map((field) => {
    const [name, declared, given] = field.split(" ");
    const typeName = declared.replace("[]", "");
    const scalar: number | undefined = ScalarType[typeName.toUpperCase() as "BYTES"];
    number = given === undefined ? number + 1 : Number(given);
    return {
      name,
      jsonName: jsonNameOf(name),
      number,
      label: declared === typeName ? labelOptional : labelRepeated,
      type: scalar ?? (typeName in enumerations ? typeEnum : typeMessage),
      ...scalar === undefined && { typeName: `.${typeName}` },
    };
  });
}

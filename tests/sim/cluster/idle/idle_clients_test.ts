import { deepEqual, equal, match } from "node:assert/strict";
import { type Found, IdleHistory } from "./idle_clients.ts";

/** Write 0 has put `a` and `b` at version 10. Write 1, of both again, is in flight. */
function open() {
  const wrongs: string[] = [];
  const history = new IdleHistory(wrongs);
  const floors = () => history.floorsOf(["a", "b"]);
  history.committed({ id: history.begin(["a", "b"]), version: 10 }, floors());
  history.begin(["a", "b"]);
  const read = (found: Record<string, Found>, from = floors()) =>
    history.read(new Map(Object.entries(found)), from, "a list");
  return { wrongs, history, floors, read };
}

const first = { id: 0, version: 10 };
const second = { id: 1, version: 20 };

Deno.test("IdleHistory accepts an old value from a read that began before the new one was seen", () => {
  const { wrongs, floors, read } = open();
  const before = floors();
  read({ a: second, b: second });
  read({ a: first, b: first }, before);
  deepEqual(wrongs, []);
});

const violations: Record<string, [RegExp, (given: ReturnType<typeof open>) => void]> = {
  "a lost write": [/Stale read/, ({ read }) => read({})],
  "a read that goes back": [/Stale read/, ({ read }) => {
    read({ a: second, b: second });
    read({ a: first, b: first });
  }],
  "half a transaction": [/a part of transaction 1/, ({ read }) => read({ a: second, b: first })],
  "a value that nobody wrote": [
    /nobody wrote/,
    ({ read }) => read({ a: { id: 7, version: 30 }, b: first }),
  ],
  "a write that is applied twice": [/at 20 and at 30/, ({ read, history, floors }) => {
    read({ a: second, b: second });
    history.committed({ id: 1, version: 30 }, floors());
  }],
  "a commit below an earlier one": [
    /commits at 5/,
    ({ history, floors }) => history.committed({ id: 1, version: 5 }, floors()),
  ],
  "a refused write that is read later": [/refused, and then read/, ({ read, history }) => {
    history.refused(1);
    read({ a: second, b: second });
  }],
  "a write that is refused after a read": [/read, and then refused/, ({ read, history }) => {
    read({ a: second, b: second });
    history.refused(1);
  }],
};

for (const [name, [expected, violate]] of Object.entries(violations)) {
  Deno.test(`IdleHistory reports ${name}`, () => {
    const given = open();
    equal(given.wrongs.length, 0);
    violate(given);
    match(given.wrongs[0], expected);
  });
}

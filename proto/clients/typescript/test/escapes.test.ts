import assert from "node:assert/strict";
import { test } from "node:test";
import * as escapes from "../src/core/escapes.js";

/** From docs/formats, "Own names": a name, its twin id, its segment and its relationship. */
const EXAMPLES = [
  ["pump-7", "pump-7", "pump-7", "pump__2D7"],
  ["Kühler-1", "K_.FChler-1", "K_.FChler-1", "K__FChler__2D1"],
  ["=A1+B2-M1", "x_.3DA1_.2BB2-M1", "_.3DA1_.2BB2-M1", "x__3DA1__2BB2__2DM1"],
  ["x y", "x_.78_.20y", "_.78_.20y", "x__78__20y"],
  ["a_.20 b", "a__.2E20_.20b", "a__.2E20_.20b", "a___2E20__20b"],
  ["a__b c", "a__b_.20c", "a__b_.20c", "a___5Fb__20c"],
  ["Насос 1", "x_.u041Djgkhjukh__.201", "_.u041Djgkhjukh__.201", "x__u041Djgkhjukh___201"],
  ["😀", "x_.uD83DDE00_", "_.uD83DDE00_", "x__uD83DDE00_"],
] as const;

test("names are escaped as the specification shows, and read back", () => {
  for (const [name, id, path, link] of EXAMPLES) {
    const written = [escapes.escapeTwinId, escapes.escapePath, escapes.escapeRelationship];
    assert.deepEqual(
      written.map((each) => each(name.normalize("NFD"))),
      [id, path, link],
    );
    const read = [escapes.twinName(id), escapes.pathName(path), escapes.relationshipName(link)];
    assert.deepEqual(read, [name, name, name]);
  }
});

test("a slash separates segments, except in brackets and after a backslash", () => {
  const path = escapes.escapePath("motor/Flow [l/s]/a\\/b");
  assert.equal(path, "motor/Flow_.20_.5Bl_.2Fs_.5D/a_.2Fb");
  assert.equal(escapes.pathName(path), "motor/Flow [l/s]/a\\/b");
  assert.equal(escapes.escapeKey("command/a b/#2"), "command/a_.20b/#2");
  assert.equal(escapes.escapeKey("relationship/a b/AHU 1/2"), "relationship/a__20b/AHU_.201_.2F2");
});

test("the escape of a prefix begins the escape of the whole name", () => {
  assert.equal(escapes.escapePrefix("Нас"), "x_.u041Djgkh");
  assert.throws(() => escapes.escapePrefix("pump-*"), { code: "BAD_TWIN_ID" });
});

test("a name that is empty, invisible, too long or no text is refused", () => {
  for (const name of ["", " a", "a\n", "a\u200b", "a\ufe0f", "\ud800", "ü".repeat(32), undefined]) {
    assert.throws(() => escapes.escapeTwinId(name as string), { code: "BAD_TWIN_ID" });
  }
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPlausible } from "../src/client/plausible.js";
import { operations } from "../src/index.js";

const NOW = new Date(Date.UTC(2026, 2, 1));

test("a time in 1970 is refused, as that of a clock that was never set", () => {
  for (const operation of [
    operations.record("a", { flow: [[new Date(0), 1.5]] }),
    operations.updateTwin("a", { set: { on: true }, observedAt: new Date(Date.UTC(1970, 9)) }),
  ]) {
    assert.throws(() => checkPlausible(operation), { code: "BAD_SAMPLE_TIME" });
  }
  checkPlausible(operations.record("a", { flow: [[new Date(Date.UTC(1971, 0)), 1.5]] }));
});

test("degrees out of range are refused, unless a crs or a unit stands beside them", () => {
  for (const operation of [
    operations.updateTwin("a", { set: { "site/Latitude": 151 } }),
    operations.createTwin("a", { set: { stops: [{ lat: 48.1, lng: -181.5 }] } }),
    operations.record("a", { lat: [[NOW, 90.5]] }),
  ]) {
    assert.throws(() => checkPlausible(operation), { code: "BAD_VALUE" });
  }
  const set = { lon: 151, plat: 151, "grid/lat": 5819000, "grid/crs": "EPSG:25833" };
  checkPlausible(operations.updateTwin("a", { set: { ...set, fix: { lat: 4807, unit: "NMEA" } } }));
});

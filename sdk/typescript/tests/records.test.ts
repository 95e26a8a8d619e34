import assert from "node:assert/strict";
import { test } from "node:test";

import { toRecord } from "../dist/core/convert.js";
import type { TaskSpecRecord } from "../dist/core/records.js";

const toSpec = (json: object): TaskSpecRecord => toRecord("TaskSpec", json);

test("a record has typed fields, and zero values for the absent ones", () => {
  const spec = toSpec({ payload: "aGk=", labels: { a: "b" }, after: ["7"], on_success: [{ unique_key: "next" }], unknown: 1 });
  assert.deepEqual(
    [spec.payload.toString(), spec.labels, spec.after, spec.onSuccess[0]?.uniqueKey, spec.queue, spec.runAt, "unknown" in spec],
    ["hi", { a: "b" }, [7], "next", "", undefined, false],
  );
});

test("records share no values, and a blob guards only its own record", () => {
  const first = toSpec({ payload_blob: "digest" });
  assert.throws(() => first.payload);
  first.labels.changed = "yes";
  first.after.push(1);
  const second = toSpec({});
  assert.deepEqual([second.labels, second.after, second.payload.length], [{}, [], 0]);
});

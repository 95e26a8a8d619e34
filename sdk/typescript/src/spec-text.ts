/** The JSON of a submit. Consecutive submits mostly differ only in their payloads, so the text of the rest is reused. */

import type { Json } from "./values.js";

let last: Json = {}; // the previous task
let fields = 0; // how many it has
let head = ""; // its JSON up to the content of the payload

/** Returns the JSON of a task. The caller must not change `spec` afterwards. */
export function specText(spec: Json): string {
  const { payload } = spec;
  if (typeof payload !== "string" || /[^\w+/=]/.test(payload)) {
    return JSON.stringify(spec);
  }
  let count = 0;
  let same = true;
  for (const name in spec) {
    const value = spec[name];
    count++;
    same &&= name === "payload" || (value === last[name] && value !== undefined && typeof value !== "object");
  }
  same &&= count === fields;
  last = spec;
  fields = count;
  if (!same) {
    head = "";
    return JSON.stringify(spec);
  }
  head ||= `${JSON.stringify({ ...spec, payload: undefined }).slice(0, -1)},"payload":"`;
  return `${head}${payload}"}`;
}

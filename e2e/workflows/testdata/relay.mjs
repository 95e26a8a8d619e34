// Passes a text through a step and a Go child. Each hop changes it, so that it is a new blob.

import { call, Keys, task, work } from "../../../sdk/typescript/dist/index.js";

const relay = (kind, options) =>
  task(`${kind}.onward`, { queue: "relay.mjs", ...options }, async (text, a) => {
    const kept = await a.step("keep", () => `${text.slice(1)}t`);
    return `${(await a.callTask("onward", call(kind, kept, { queue: "relay.go", ...options }))).slice(1)}T`;
  });

await work([relay("plain", {}), relay("sealed", { keys: Keys.read(`${process.env.LEDGER}.keys`) })], { slots: 4, id: process.env.WORKER });

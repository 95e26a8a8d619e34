/**
 * Node's HTTP module, loaded without `import`. An ESM import would read all exports of the module, and thereby load
 * Node's fetch engine, which takes about 60 ms.
 */

import type * as Http from "node:http";

export const http: typeof Http = process.getBuiltinModule("node:http");

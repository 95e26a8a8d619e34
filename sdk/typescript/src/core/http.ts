/** Node's HTTP module. An ESM import of it reads all its exports, and so loads Node's fetch engine, which takes about 60 ms. */

import type * as Http from "node:http";

export const http: typeof Http = process.getBuiltinModule("node:http");

/**
 * The source code that the SDK's own threads and child processes run. The code is the body of a function that takes
 * `require` and returns a module loader. The loader takes the path of a module that EMBEDDED_ROOTS in build.mjs lists.
 *
 * build.mjs fills in the value. The code is a string instead of a file, so that it survives any bundler.
 */
export const EMBEDDED: string = "";

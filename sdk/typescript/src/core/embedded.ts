/**
 * The code that other threads and processes run: the body of a function that takes `require`, and returns a function
 * that loads the modules of EMBEDDED_ROOTS in build.mjs by their paths.
 *
 * build.mjs fills it in. It is a string, not a file, so that it survives any bundler.
 */
export const EMBEDDED: string = "";
